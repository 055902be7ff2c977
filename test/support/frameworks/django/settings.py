import os

import dj_database_url

DATABASES = {"default": dj_database_url.config()}
if "APP_REMEDY" in os.environ:
    DATABASES["default"]["DISABLE_SERVER_SIDE_CURSORS"] = True
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "blog"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
SECRET_KEY = "test"
# The server has another zone, so Django sets this one at each login.
TIME_ZONE = "Asia/Tokyo"
USE_TZ = False
