"""A site with django-oidc-provider. It prints its issuer, then reads the client from standard input.

The argument is the address on which it listens.

Everyone can sign in with any e-mail address. It counts as verified unless it begins with `unverified`.
"""

import io
import json
import sys
from wsgiref.simple_server import WSGIRequestHandler, make_server

import django
from django.conf import settings
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, HttpResponseRedirect
from django.urls import include, path

FORM = """<!doctype html><link rel="icon" href="data:,"><form method="post">
<label>E-mail <input name="email"></label><button>Sign in</button></form>"""
urlpatterns = []


def sign_in(request):
    from django.contrib.auth import login, models

    if request.method != "POST":
        return HttpResponse(FORM)
    email = request.POST["email"]
    user, _ = models.User.objects.update_or_create(
        username=request.POST.get("account", email), defaults={"email": email}
    )
    login(request, user)
    return HttpResponseRedirect(request.GET["next"])


def user_info(claims, user):
    return {**claims, "email": user.email, "email_verified": not user.email.startswith("unverified")}


class QuietHandler(WSGIRequestHandler):
    timeout = 1
    """A browser opens spare connections, and the server has one thread."""

    def log_message(self, *_):
        pass


def main(address: str) -> None:
    settings.configure(
        SECRET_KEY="test",
        ALLOWED_HOSTS=[address],
        ROOT_URLCONF=__name__,
        INSTALLED_APPS=[*(f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions")), "oidc_provider"],
        MIDDLEWARE=[
            "django.contrib.sessions.middleware.SessionMiddleware",
            "django.contrib.auth.middleware.AuthenticationMiddleware",
        ],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}],
        LOGIN_URL="/sign-in",
        OIDC_USERINFO=f"{__name__}.user_info",
    )
    django.setup()
    from oidc_provider.models import Client, ResponseType

    urlpatterns.extend([path("sign-in", sign_in), path("openid/", include("oidc_provider.urls", "oidc_provider"))])
    call_command("migrate", verbosity=0)
    call_command("creatersakey", stdout=io.StringIO())
    server = make_server(address, 0, get_wsgi_application(), handler_class=QuietHandler)
    print(f"http://{address}:{server.server_port}/openid", flush=True)
    client = Client.objects.create(require_consent=False, **json.loads(sys.stdin.readline()))
    client.response_types.add(ResponseType.objects.get(value="code"))
    server.serve_forever()


if __name__ == "__main__":
    main(sys.argv[1])
