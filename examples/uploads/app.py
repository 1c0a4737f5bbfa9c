"""Stores uploads in the folder /uploads, or in S3 if S3_URL is set. It has no login, so do not make it public."""

import os
import uuid
from pathlib import Path

import boto3
from botocore.config import Config
from flask import Flask, Response, abort, request, send_file

FOLDER = Path("/uploads")
S3_URL = os.environ.get("S3_URL")
BUCKET = os.environ.get("S3_BUCKET", "uploads")
BINARY = "application/octet-stream"

app = Flask(__name__)
s3 = boto3.client("s3", endpoint_url=S3_URL, config=Config(connect_timeout=3, read_timeout=10)) if S3_URL else None


@app.get("/")
def home():
    return "PUT a file to /uploads/NAME, and GET it from there\n"


@app.put("/uploads/<name>")
def upload(name):
    if name.startswith("."):
        abort(400, "a name must not begin with a dot")
    content = request.get_data()
    if s3:
        s3.put_object(Bucket=BUCKET, Key=name, Body=content)
    else:
        write_file(name, content)
    return f"stored {name}\n", 201


@app.get("/uploads/<name>")
def download(name):
    if s3:
        try:
            return Response(s3.get_object(Bucket=BUCKET, Key=name)["Body"], mimetype=BINARY)
        except s3.exceptions.NoSuchKey:
            pass  # it may not have been copied yet
    if name.startswith(".") or not (FOLDER / name).is_file():
        abort(404)
    return send_file(FOLDER / name, mimetype=BINARY)


@app.cli.command()
def copy_to_s3():
    """Copy the folder's files that the bucket lacks."""
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
    stored = {item["Key"] for page in pages for item in page.get("Contents", ())}
    missing = [file for file in FOLDER.glob("[!.]*") if file.name not in stored]
    for file in missing:
        s3.upload_file(str(file), BUCKET, file.name)
    print(f"files copied: {len(missing)}")


def write_file(name, content):
    """Write under another name first, so that no replica and no backup reads half a file."""
    partial = FOLDER / f".{uuid.uuid4()}"
    with partial.open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    partial.rename(FOLDER / name)
