"""Pure text utilities: lenient handling of typed or pasted input, command-line flags, and redaction of passwords."""
