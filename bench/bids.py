"""For benchmarks over generated bids."""

# Counts the bids of a single partition from 0.
NUMBER = "(_offset - 4 * (_offset / 50 + 1))"


def events_with(bids):
    """The generator's `count` that gives at least so many bids: 46 of its 50 events are bids."""
    return (bids // 46 + 1) * 50
