# The tests that `make test` leaves to `make test-more`. CI runs both, and a new test starts in `make test`.
# The patterns match the names in the log, such as "comm/gossip/gossip_cuda_mpi_test on 2 ranks, forward".
set(SLOWER
  # These need PyTorch, further tools, or the driver on the emulator. `make test` sets up none of that.
  "python/tests/pytorch/"
  "python/tests/.*_browser_test"
  "python/tests/bench/bench_kernels_test"
  "python/tests/bench/bench_train_test"
  "python/tests/bench/commands_test"
  "python/tests/bench/compute_report_test"
  "python/tests/tools/cuda_resources_test"
  "python/tests/tools/first_gpu_test"
  "python/tests/bench/gpu_day_test"
  "python/tests/tools/hosts_test"
  "python/tests/bench/reframe_test"
  "python/tests/api_test"
  "python/tests/sweep/slurm_cluster_test"
  "python/tests/train/train_cuda_test"
  "python/tests/train/train_trees_test"
  # These check the repository and its tools, not the user's build.
  "python/tests/tools/"
  "python/tests/setup/"
  "python/tests/papers/papers_test"
  "python/tests/sweep/store_test"
  "^tools/emulator/"
  # These take long, and shorter tests cover the parts that they combine.
  "bench/.*_cuda_.*test"
  "bench/comm/.* on 16 ranks"
  "bench/train/algorithms/(algorithms|running_statistics|single_algorithms)_mpi_test on 3 ranks"
  "bench/train/models/published_networks_test"
  "bench/train/run/case_runner_mpi_test on 1 rank"
  "bench/train/run/train_bits_mpi_test "
  "bench/throughput/"
  "python/tests/launch/launch_signals_test"
  "python/tests/commands/rerun_test"
  "python/tests/sweep/sweep_test"
  "python/tests/sweep/tune_test"
  "python/tests/train/train_options_test"
  "python/tests/train/train_restart_test"
  "python/tests/train/train_streams_test"
)
list(JOIN SLOWER "|" SLOWER)
