# Runs .ci/run in the project's container, so that the compiler and the libraries are those of Debian forky.
# The tests that need nvcc or root are skipped. This workflow has not run on GitHub yet.
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the image
        run: docker build -t skewbench -f .devcontainer/Dockerfile .
      - name: Build and test
        run: docker run --rm --init --env CI --user "$(id -u):$(id -g)" -v "$PWD":/skewbench skewbench .ci/run
