"""Reads a member's version with the checks of certificates that Python 3.13 makes by default."""

import http.client
import ssl

context = ssl.create_default_context(cafile="ca.crt")
context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
context.load_cert_chain("client.crt", "client.key")

connection = http.client.HTTPSConnection("10.0.0.1", 2379, context=context, timeout=60)
connection.request("GET", "/version")
print(connection.getresponse().read().decode())
