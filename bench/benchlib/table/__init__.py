"""The features, ways and clients of `bench/table`."""
