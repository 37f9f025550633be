"""The app's configuration, which Django finds by itself."""

from django.apps import AppConfig

__all__ = ["BridgeAppConfig"]


class BridgeAppConfig(AppConfig):
    name = "bridge.django"
    label = "bridge"
