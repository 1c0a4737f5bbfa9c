"""The endpoint to which the engine pushes a build. tests/e2e/images/test_build_exports.py uses it with real engines."""

from contextlib import closing
from http.client import HTTPConnection

from core.docker.image_archive import BlobFolder
from core.docker.oci import digest_of
from pyswarm.common.builds.push_endpoint import push_endpoint

UPLOAD = "/v2/pyswarm-build/blobs/uploads/1"


def status(endpoint, method, path, body=None, credentials=None):
    with closing(HTTPConnection(endpoint.address)) as connection:
        connection.request(method, path, body, {"Authorization": f"Basic {credentials or endpoint.credentials}"})
        return connection.getresponse().status


def test_each_push_has_its_own_port_and_password(tmp_path):
    stored = {digest_of(b"layer"): 5}
    blob = f"/v2/pyswarm-build/blobs/{digest_of(b'layer')}"
    with push_endpoint(BlobFolder(tmp_path), stored.get) as one, push_endpoint(BlobFolder(tmp_path), {}.get) as other:
        assert status(one, "HEAD", blob, credentials=other.credentials) == 401
        assert status(one, "PUT", UPLOAD, credentials=other.credentials) == 401
        assert (one.has_login, list(tmp_path.iterdir())) == (False, [])
        assert (status(one, "HEAD", blob), status(other, "HEAD", blob)) == (200, 404)
        assert status(other, "PATCH", UPLOAD, iter([b"la", b"yer"])) == 202
        assert status(other, "HEAD", blob) == 200


def test_failed_write_ends_the_push(tmp_path):
    with push_endpoint(BlobFolder(tmp_path / "missing"), {}.get) as endpoint:
        assert status(endpoint, "PUT", UPLOAD) == 500
        assert endpoint.has_failed
