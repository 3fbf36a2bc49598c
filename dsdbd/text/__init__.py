"""Pure text utilities: lenient handling of typed or pasted input, and redaction of passwords."""
