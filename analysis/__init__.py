"""Scripts that make the tables, figures and timing records in results/."""
