"""The service's I/O: the bus, the record's bucket, files, drivers and processes."""
