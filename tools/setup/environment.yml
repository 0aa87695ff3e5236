# Everything that the CPU build needs, without root or with an older system. `make deps` installs it, and can add CUDA: see docs/install.md.
name: skewbench
channels:
  - conda-forge
  - nodefaults
dependencies:
  - gxx=16
  - binutils
  - openmpi
  - make
  - cmake>=4.4
  - ninja
  - hdf5[build=nompi*]
  - onednn[build=omp*]
  - fmt
  - cli11
  - gtest
  - benchmark
  - zlib
  - python=3.14
