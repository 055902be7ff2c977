from django.db import models


class Post(models.Model):
    title = models.TextField()

    class Meta:
        db_table = "posts"
