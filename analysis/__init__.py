"""Tables, figures and the report of a sweep, read from result files (results/schema.md)."""

import jobs  # before numpy: shields the program from the user's PYTHONPATH and locale
