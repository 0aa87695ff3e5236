"""The contents of a sweep file, and the names of its runs and files."""
