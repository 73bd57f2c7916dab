"""Arguments: the node's address, the user, the password, and a new folder."""
import asyncio
import io
import os
import sys

import nc_py_api

url, user, password, folder = sys.argv[1:]
print("nc-py-api", nc_py_api.__version__)


def names(nodes):
    return sorted(node.name for node in nodes)


async def story():
    cloud = nc_py_api.AsyncNextcloud(nextcloud_url=url, nc_auth_user=user, nc_auth_pass=password)
    files = cloud.files
    assert await cloud.user == user and (await cloud.srv_version)["major"] >= 32

    await files.makedirs(f"{folder}/deep", exist_ok=True)
    small = await files.upload(f"{folder}/größe #1.txt", b"small")
    data = os.urandom(11 << 20)
    await files.upload_stream(f"{folder}/deep/large.jpg", io.BytesIO(data))
    assert await files.download(f"{folder}/deep/large.jpg") == data
    assert names(await files.listdir(folder)) == ["deep", "größe #1.txt"]
    assert names(await files.listdir(folder, depth=-1)) == ["deep", "größe #1.txt", "large.jpg"]

    found = await files.by_id(small)
    assert (found.etag, found.info.size, found.info.mimetype) == (small.etag, 5, "text/plain")
    assert found.is_updatable and found.is_deletable
    pictures = await files.find(["and", "gt", "size", 100, "like", "mime", "image/%"], folder)
    assert names(pictures) == ["large.jpg"]
    assert (await files.copy(small, f"{folder}/copy")).name == "copy"
    assert (await files.move(f"{folder}/deep", f"{folder}/moved")).is_dir
    await files.setfav(small, True)
    assert names(await files.list_by_criteria(["favorite"])) == [small.name]

    await files.delete(folder)
    try:
        await files.listdir(folder)
        raise AssertionError("the folder is still there")
    except nc_py_api.NextcloudException as error:
        assert error.status_code == 404


asyncio.run(story())
