"""Serves a PyTorch task. Read it in this order:

1. torch_task is the user's description, and suite_data offers the suite's datasets to it.
2. task_runner answers the driver's requests for gradients and evaluations.
3. batches loads samples, model_inputs passes them to the model, and model_outputs takes its result apart.
4. flat_module lets one module serve many workers, with vector_entries and modes.
5. scorer evaluates: the loss and the accuracy with cross_entropy, and custom metrics with metrics.
6. non_finite tells a sample with NaN or an infinity from divergence.
7. task_checksum tells whether a later call of task() has the same samples and model.
"""
