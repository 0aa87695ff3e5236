#!/usr/bin/env bash
# Runs a command that has long silent steps: heartbeat.sh COMMAND [ARGUMENT...]
# After the command's first line, it prints a progress line every few seconds. A terminal shows that in place.

forward() {
  trap '' INT  # the command may still print while it cleans up
  local line part="" since=$SECONDS ending='\n' erase=''
  [ ! -t 1 ] || ending='\r' erase='\033[K'
  local limit=()
  while true; do
    if IFS= read -r "${limit[@]}" line; then
      printf "$erase%s\n" "$part$line"
      part="" since=$SECONDS limit=(-t 5)
    elif [ $? -gt 128 ]; then  # no whole line came in time
      part+=$line
      printf "  still working, %d s$ending" $((SECONDS - since))
    else
      printf "$erase%s" "$part$line"
      return
    fi
  done
}

"$@" | forward
exit "${PIPESTATUS[0]}"
