"""Durations in the words of Docker's command and engine."""

_DAY = 24


def duration_in_words(seconds: float) -> str:
    """Return words like `Less than a second`, `About a minute` or `3 hours`."""
    whole = int(seconds)
    if whole < 1:
        return "Less than a second"
    if whole < 60:
        return "1 second" if whole == 1 else f"{whole} seconds"
    minutes = whole // 60
    if minutes < 60:
        return "About a minute" if minutes == 1 else f"{minutes} minutes"
    hours = int(seconds / 3600 + 0.5)
    if hours < 2 * _DAY:
        return "About an hour" if hours == 1 else f"{hours} hours"
    if hours < 14 * _DAY:
        return f"{hours // _DAY} days"
    if hours < 60 * _DAY:
        return f"{hours // _DAY // 7} weeks"
    if hours < 730 * _DAY:
        return f"{hours // _DAY // 30} months"
    return f"{int(seconds) // 3600 // _DAY // 365} years"
