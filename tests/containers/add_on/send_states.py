"""Configures Home Assistant's ``influxdb`` integration as its dialog does, and changes some states.

Usage, with Home Assistant's own Python: send_states.py CONFIG_DIRECTORY URL DATABASE USER PASSWORD
"""

import asyncio
import sys
from pathlib import Path

from homeassistant import bootstrap, config_entries, core, loader


async def main(directory, url, database, username, password):
    Path(directory, "configuration.yaml").write_text("influxdb:\n  max_retries: 3\n")
    hass = core.HomeAssistant(directory)
    hass.config.skip_pip = True
    loader.async_setup(hass)
    hass.config_entries = config_entries.ConfigEntries(hass, {})
    await bootstrap.async_load_base_functionality(hass)
    hass.config.components.update({"http", "file_upload"})  # Only the upload of a certificate needs them.
    await hass.async_start()

    flows = hass.config_entries.flow
    flow_id = (await flows.async_init("influxdb", context={"source": "user"}))["flow_id"]
    await flows.async_configure(flow_id, {"next_step_id": "configure_v1"})
    answers = {"url": url, "database": database, "username": username, "verify_ssl": False}
    refused = await flows.async_configure(flow_id, answers | {"password": "wrong"})
    assert refused["errors"] == {"base": "invalid_auth"}, refused
    accepted = await flows.async_configure(flow_id, answers | {"password": password})
    assert accepted["type"] == "create_entry", accepted
    await hass.async_block_till_done()

    for value in ("20.5", "unavailable", "21"):
        hass.states.async_set("sensor.kitchen", value, {"unit_of_measurement": "°C", "friendly_name": "Küche"})
    hass.states.async_set("light.hall", "on", {"brightness": 200})
    await hass.async_block_till_done()
    await hass.async_stop()


asyncio.run(main(*sys.argv[1:]))
