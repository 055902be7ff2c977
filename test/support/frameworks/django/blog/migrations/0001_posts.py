from django.db import migrations, models


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(
            "Post",
            [("id", models.BigAutoField(primary_key=True)), ("title", models.TextField())],
            options={"db_table": "posts"},
        )
    ]
