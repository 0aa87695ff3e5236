# A Debian with everything that `make run` would take from apt. docs/install.md has the commands.
# The image holds no copy of the suite. Mount your clone at /skewbench, so that programs and results stay in it.
# Forky is the first Debian with GCC 16.
FROM debian:forky

COPY tools/setup/packages.debian /tmp/
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates git make \
       $(sed '/^$/q; s/#.*//; s/^[^ ]*//' /tmp/packages.debian) \
    && rm -rf /tmp/packages.debian /var/lib/apt/lists/*

# VS Code gives this user your ID. `docker run --user` brings an ID of its own, which must be able to write here too.
RUN useradd --create-home --shell /bin/bash developer && chmod 777 /home/developer
ENV HOME=/home/developer

# Results name their revision, but git refuses to read a clone of another user.
RUN git config --system safe.directory /skewbench

# Fetched datasets go into the clone too, so that they outlive the container.
ENV XDG_DATA_HOME=/skewbench/build-data
ENV PATH=/skewbench/build/bin:$PATH
WORKDIR /skewbench
CMD ["bash"]
