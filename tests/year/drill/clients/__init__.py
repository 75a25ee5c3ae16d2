"""Block, file and S3 clients that record and verify what was acknowledged."""
