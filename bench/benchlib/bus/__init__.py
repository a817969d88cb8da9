"""The scenes of `bench/bus`, and their clients."""
