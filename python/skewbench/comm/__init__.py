"""Results of the communication benchmark."""
