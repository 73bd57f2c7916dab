"""Arguments: the node's address, the user, the password, and a new folder."""
import sys
from importlib.metadata import version

import owncloud

url, user, password, folder = sys.argv[1:]
print("pyocclient", version("pyocclient"))
# The two addresses of files.
for endpoint in (True, 2):
    client = owncloud.Client(url, dav_endpoint_version=endpoint)
    client.login(user, password)
    assert client.get_version() == "32.0.0"
    assert client.get_user(user)["displayname"] == user
    client.mkdir(folder)
    client.put_file_contents(f"{folder}/größe #1.txt", b"small")
    client.copy(f"{folder}/größe #1.txt", f"{folder}/a")
    client.move(f"{folder}/a", f"{folder}/b")
    listed = [(file.get_name(), file.get_size()) for file in client.list(folder, depth="infinity")]
    assert listed == [("b", 5), ("größe #1.txt", 5)], listed
    assert client.file_info(f"{folder}/b").get_last_modified().year > 2000
    assert client.get_file_contents(f"{folder}/b") == b"small"
    client.delete(folder)
