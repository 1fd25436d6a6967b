"""When a key applies, and the warning about a key that the user wrote in vain."""
