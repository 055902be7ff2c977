from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("blog", "0001_posts")]
    operations = [migrations.AddField("Post", "body", models.TextField(null=True))]
