"""The HTTP write endpoints: ``handler`` serves all of them, with one ``BodyFormat`` per protocol."""
