# Posts a request with the requests library and urllib3's Retry, as their documentation recommends,
# and prints the last response.
# The arguments are the URL, the request body, and the idempotency key or "". The environment
# variables are CA, TOKEN and AT. AT is the Unix time at which to send, because Python starts slowly.
import os, sys, time
import requests, urllib3

url, body, key = sys.argv[1:]
retry = urllib3.Retry(total=5, backoff_factor=0.5, status_forcelist=[429, 500, 502, 503, 504],
                      allowed_methods=None, raise_on_status=False)
session = requests.Session()
session.mount("https://", requests.adapters.HTTPAdapter(max_retries=retry))
headers = {"Content-Type": "application/json", "Authorization": "Bearer " + os.environ["TOKEN"],
           "Idempotency-Key": key or None}
time.sleep(max(0, float(os.environ["AT"]) - time.time()))
print(session.post(url, data=body, headers=headers, verify=os.environ["CA"], timeout=10).text)
