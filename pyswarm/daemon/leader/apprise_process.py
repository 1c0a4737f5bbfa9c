"""A program that sends one message with the library apprise. It imports nothing of pyswarm.

Its input is a JSON object with `url`, `title`, `body` and `is_end`. Without `title`, it only checks the URL. It prints
why it has failed, which may contain parts of the URL.
"""

import json
import logging
import sys


def main() -> int:
    import apprise

    request = json.load(sys.stdin)
    logging.basicConfig(stream=sys.stdout, level=logging.WARNING, format="%(message)s")
    asset = apprise.AppriseAsset(app_id="pyswarm", app_desc="pyswarm", app_url="", image_url_mask="", image_url_logo="")
    receivers = apprise.Apprise(asset=asset)
    if not receivers.add([request["url"]]):
        return 1
    if not request["title"]:
        return 0
    kind = apprise.NotifyType.SUCCESS if request["is_end"] else apprise.NotifyType.FAILURE
    # For plain text, apprise escapes what the receiver would take for markup.
    is_sent = receivers.notify(request["body"], request["title"], kind, body_format=apprise.NotifyFormat.TEXT)
    return 0 if is_sent else 1


if __name__ == "__main__":
    sys.exit(main())
