from django.http import JsonResponse
from django.urls import path

from shop import VERSION
from shop.models import Event


def index(request):
    return JsonResponse({"task": VERSION, "ticks": Event.objects.filter(text=f"tick {VERSION}").count()})


urlpatterns = [path("", index)]
