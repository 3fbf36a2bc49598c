"""The ``/query`` endpoint: executes InfluxQL statements, applies limits to the results and streams them."""
