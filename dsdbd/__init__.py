"""The DSDB daemon. docs/development/architecture.md describes its packages and layers."""
