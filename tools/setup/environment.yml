# Everything that the CPU build needs, without root. `make deps` installs it, and can add CUDA: see docs/install.md.
name: skewbench
channels:
  - conda-forge
  - nodefaults
dependencies:
  - gxx=12  # every nvcc from 12.0 to 13 accepts this version
  - binutils
  - openmpi
  - make
  - cmake
  - ninja
  - hdf5=*=nompi*
  - onednn=*=omp*
  - fmt<13
  - cli11
  - gtest
  - benchmark
  - zlib
  - python=3.14
