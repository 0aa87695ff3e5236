"""What a sweep file states, and the names of its runs and files."""
