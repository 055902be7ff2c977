"""A client with Django's ORM. ../client.ts describes the requests."""
import json
import os
import sys

import django
import psycopg

os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
django.setup()

from blog.models import Post
from django.core.signals import request_finished, request_started
from django.db import Error, connection, transaction


def execute(sql):
    with connection.cursor() as cursor:
        cursor.execute(sql)


actions = {
    "version": lambda _: f"Django {django.__version__}, psycopg {psycopg.__version__}",
    "execute": execute,
    "add": lambda title: Post.objects.create(title=title).id,
    "find": lambda id: Post.objects.get(id=id).title,
    "list": lambda _: [post.title for post in Post.objects.order_by("id")],
    "stream": lambda _: [post.title for post in Post.objects.order_by("id").iterator(chunk_size=5)],
}


def answer(mode, action, argument):
    if mode == "alone":
        return actions[action](argument)
    if mode == "request":
        request_started.send(None)
        try:
            return actions[action](argument)
        finally:
            request_finished.send(None)
    with transaction.atomic():
        result = actions[action](argument)
        transaction.set_rollback(mode == "rollback")
        return result


for line in sys.stdin:
    try:
        print(json.dumps({"result": answer(*line.rstrip("\n").split(" ", 2))}), flush=True)
    except Error as error:
        print(json.dumps({"error": str(error)}), flush=True)
