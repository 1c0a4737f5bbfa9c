"""Stores the version of each item's last change, so that a node receives only the changes that it lacks."""

MIN_REMOVALS = 100
"""A log with at most this number of removals keeps them all."""


class Log[T]:
    """Items in the order of their last change, and recent removals."""

    def __init__(self) -> None:
        self._items: dict[str, tuple[int, T | None]] = {}
        """For each item id: the version of the item's last change, and the item (None if it was removed)."""
        self._removed = 0
        """The number of removed items in `_items`."""
        self.forgotten = -1
        """Removals up to this version may be missing."""
        self.changed_at = -1
        """The version of the last change."""

    def __len__(self) -> int:
        """Return the number of items that are not removed."""
        return len(self._items) - self._removed

    def get(self, item_id: str) -> T | None:
        return self._items.get(item_id, (0, None))[1]

    def put(self, item_id: str, item: T | None, version: int) -> None:
        """Add or replace the item. None removes it."""
        self.changed_at = version
        before = self._items.pop(item_id, None)
        self._removed += (item is None) - (before is not None and before[1] is None)
        self._items[item_id] = version, item
        if self._removed > max(MIN_REMOVALS, len(self)):
            self._forget_removals()

    def clear(self) -> None:
        self._items.clear()
        self._removed = 0

    def since(self, version: int) -> tuple[list[T], list[str]]:
        """Return the items that have changed after `version`, and the ids of removed items."""
        changed, removed = [], []
        for item_id, (changed_at, item) in reversed(self._items.items()):
            if changed_at <= version:
                break
            if item is None:
                removed.append(item_id)
            else:
                changed.append(item)
        return changed, removed

    def changed_after(self, item_id: str, version: int) -> T | None:
        """Return the item if it has changed after `version`, otherwise None."""
        changed_at, item = self._items.get(item_id, (-1, None))
        return item if changed_at > version else None

    def _forget_removals(self) -> None:
        """Forget the older half of the removals."""
        old = [item_id for item_id, (_, item) in self._items.items() if item is None][: self._removed // 2]
        for item_id in old:
            self.forgotten, _ = self._items.pop(item_id)
        self._removed -= len(old)
