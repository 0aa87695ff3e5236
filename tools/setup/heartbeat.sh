#!/usr/bin/env bash
# Runs a command that has long silent steps: heartbeat.sh [--log FILE] COMMAND [ARGUMENT...]
# After the command's first line, it prints a progress line every few seconds. A terminal shows that in place.
# With --log, the command is a make whose output goes to FILE. A single line shows the progress, and errors follow at the end.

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

# A terminal shows the current step. Elsewhere, the line gains a dot every ten seconds.
summarise() {
  trap '' INT
  local line step dots=0
  IFS= read -r step || return  # nothing to do
  [ -t 1 ] || printf 'compiling (log: %s) ' "$1"
  while true; do
    if [ -t 1 ]; then
      printf '\r\033[K%.79s' "compiling, $SECONDS s: ${step#  }"
    elif ((SECONDS / 10 > dots)); then
      printf .
      ((++dots))
    fi
    if IFS= read -r -t 1 line; then
      [[ ! $line =~ $STEP ]] || step=$line
    elif [ $? -le 128 ]; then
      break
    fi
  done
  [ ! -t 1 ] || printf '\r\033[Kcompiling (log: %s):' "$1"
  echo " $SECONDS s"
}

if [ "$1" != --log ]; then
  "$@" | forward
  exit "${PIPESTATUS[0]}"
fi

STEP='^  [A-Z]+ +[^ ]'  # what the Makefile's $(say) prints
log=$2
shift 2
mkdir -p "$(dirname "$log")"
"$@" 2>&1 | tee -i "$log" | summarise "$log"
code=${PIPESTATUS[0]}
[ "$code" = 0 ] || grep -vE "$STEP" "$log" >&2
exit "$code"
