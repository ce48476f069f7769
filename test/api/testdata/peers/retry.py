# Posts an order with requests and urllib3's Retry, as its manual has it, and prints the last answer.
# Arguments: URL, order, key or "". Environment: CA, TOKEN, and AT, the Unix time at which to send: Python is slow to start.
import os, sys, time
import requests, urllib3

url, order, key = sys.argv[1:]
retry = urllib3.Retry(total=5, backoff_factor=0.5, status_forcelist=[429, 500, 502, 503, 504], allowed_methods=None, raise_on_status=False)
session = requests.Session()
session.mount("https://", requests.adapters.HTTPAdapter(max_retries=retry))
headers = {"Content-Type": "application/json", "Authorization": "Bearer " + os.environ["TOKEN"], "Idempotency-Key": key or None}
time.sleep(max(0, float(os.environ["AT"]) - time.time()))
print(session.post(url, data=order, headers=headers, verify=os.environ["CA"], timeout=10).text)
