"""Checks that prometheus_client reads each URL as OpenMetrics, and finds the series of the text format there."""
import re
import sys

import requests
from prometheus_client.openmetrics.parser import text_string_to_metric_families

session = requests.Session()
session.trust_env = False
for url in sys.argv[1:]:
    expected = set(re.findall(r"^\w+", session.get(url).text, re.MULTILINE))
    page = session.get(url, headers={"Accept": "application/openmetrics-text; version=1.0.0"}).text
    found = {sample.name for family in text_string_to_metric_families(page) for sample in family.samples}
    assert "go_memstats_alloc_bytes_total" in found and expected <= found, (url, expected - found)
