"""A compiled decoder for the footers and the numeric columns of Parquet files. pyarrow is its reference."""
