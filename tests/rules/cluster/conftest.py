"""Fixtures for tests of cluster formation and membership."""

import socket

import pytest


@pytest.fixture
def unknown_host(monkeypatch):
    """A host name that does not resolve, whatever the host's name server would say."""
    name, resolve = "no-such-host.invalid", socket.getaddrinfo

    def resolve_others(host, *args, **kwargs):
        if host == name:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return resolve(host, *args, **kwargs)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_others)
    return name
