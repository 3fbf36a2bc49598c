"""An nginx configuration that behaves like Home Assistant's ingress: a frame, a path prefix and a session cookie."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.helpers.browser import Page

FRAME = "document.querySelector('iframe').contentDocument"
_PREFIX = "/api/hassio_ingress/token/"


def ingress(address: str) -> str:
    return f"""server {{
        listen 8080;
        location = / {{
            default_type text/html;
            add_header Set-Cookie "ingress_session=valid; Path=/api/hassio_ingress/; SameSite=Strict";
            return 200 '<!doctype html><iframe src="{_PREFIX}" width="1200" height="750"></iframe>';
        }}
        location {_PREFIX} {{
            if ($cookie_ingress_session != valid) {{ return 401; }}
            proxy_pass http://{address}/;
            proxy_set_header Host $http_host;
            proxy_set_header X-Forwarded-For $remote_addr;
            proxy_set_header X-Ingress-Path {_PREFIX.rstrip("/")};
        }}
    }}"""


def log_in_to_frame(page: Page, user: str, password: str) -> None:
    page.until(f"Boolean({FRAME}?.querySelector('dialog.login'))")
    form = f"{FRAME}.querySelector('dialog.login form')"
    page.js(f"{form}.user.value = {user!r}; {form}.password.value = {password!r}; {form}.requestSubmit()")
