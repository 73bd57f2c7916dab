#!/usr/bin/env bash
# pyocclient 0.6: asking for version 1 of the DAV endpoint selects version 0.
#
# Guess:     dav_endpoint_version=1 uses /remote.php/dav/files/NAME, which the library itself calls version 1.
# Behaviour: if the server announces chunking 1.0, it uses /remote.php/webdav. Only a larger number gives version 1.
# Seen:      1:/remote.php/webdav/a 2:/remote.php/dav/files/ann/a
# For us:    test/clients/stories/pyocclient_story.py passes 2 to reach the second address.
#
# Needs python3 with venv. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python3 -m venv "$work"
"$work/bin/pip" install --quiet --no-compile --disable-pip-version-check pyocclient==0.6

seen=$("$work/bin/python" - <<'END'
import http.server, threading, owncloud

CAPABILITIES = """<ocs><meta><status>ok</status><statuscode>100</statuscode></meta><data>
<version><string>10.0.0</string><edition/></version>
<capabilities><dav><chunking>1.0</chunking></dav></capabilities></data></ocs>"""

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write((CAPABILITIES if self.path.startswith("/ocs/") else self.path).encode())

    def log_message(self, *_):
        pass

server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()

def path_for(version):
    client = owncloud.Client(f"http://127.0.0.1:{server.server_port}", dav_endpoint_version=version)
    client.login("ann", "example")
    return f"{version}:{client.get_file_contents('/a').decode()}"

print(path_for(1), path_for(2))
END
)
echo "$seen"
[ "$seen" = '1:/remote.php/webdav/a 2:/remote.php/dav/files/ann/a' ]
