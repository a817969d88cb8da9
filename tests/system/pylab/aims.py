"""Figures beside their aims. A missed aim is only printed. `table::aim` and `table::bounded` do the same in Rust."""

import math

# What a router can give a node beyond idle: 12 MB, in the unit of /proc.
ROUTER_CEILING_KB = 12e6 / 1024


def at_most(what: str, figure: float, unit: str, aim: float, ceiling: float = math.inf) -> bool:
    """Prints the figure, and returns whether it is within the ceiling, which is a named constant with its reason."""
    is_within = figure <= ceiling
    verdict = "FAILED" if not is_within else "reached" if figure <= aim else "not reached"
    hard = f", ceiling {ceiling:g}{unit}" if ceiling < math.inf else ""
    print(f"  {verdict:<11}  {what}: {figure:.2f}{unit}, aim <= {aim:g}{unit}{hard}", flush=True)
    return is_within
