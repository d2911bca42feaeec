"""Django reads an existing schema, queries and searches it, and migrates a new site."""

import io
import sys
from pathlib import Path
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.contrib.postgres.search import SearchQuery, SearchRank, SearchVector
from django.core.management import call_command
from django.db import models, transaction
from django.db.models import functions

Path("shop").mkdir()
Path("shop/__init__.py").touch()
sys.path.insert(0, str(Path.cwd()))
settings.configure(
    USE_TZ=True, TIME_ZONE="Europe/Berlin", SECRET_KEY="test", DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    INSTALLED_APPS=["shop", *(f"django.contrib.{name}" for name in ("contenttypes", "auth", "sessions", "postgres"))],
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": urlsplit(sys.argv[1]).port, "USER": "dataprism", "NAME": "dataprism"}})
django.setup()

call_command("inspectdb", "--include-views", stdout=(found := io.StringIO()))
print(found.getvalue())
Path("shop/found.py").write_text(found.getvalue())
from django.contrib.auth.models import Group, User
from shop.found import Customers, Orders

customers, orders = Customers.objects.order_by("id"), Orders.objects
print([order.customer.name for order in orders.select_related("customer").filter(placed__year=2024).order_by("state")])
print(customers.filter(profile__city="Paris"), customers.filter(~models.Exists(orders.filter(customer=models.OuterRef("pk")))))
print(orders.annotate(day=functions.TruncDate("placed")).values_list("day").annotate(models.Sum("amount")).order_by("day"))
print(customers.filter(about__search="engine"))
words = SearchVector("name", weight="A") + SearchVector("about", weight="B")
for query in (SearchQuery("ada") & ~SearchQuery("selling"), SearchQuery('ada or "writing programs"', search_type="websearch", config="english")):
    print(customers.annotate(words=words, rank=SearchRank(words, query, weights=[0.2, 0.4, 0.6, 0.8])).filter(words=query).values_list("name", "rank"))
with transaction.atomic():
    print(orders.select_for_update().filter(state="paid").update(amount=models.F("amount") + 1))
    print(customers.update_or_create(email="cy@example.com", defaults={"name": "Cy"}))

call_command("migrate", skip_checks=True)
User.objects.create_user("ada").groups.add(Group.objects.create(name="staff"))
call_command("dumpdata", "auth.user", "auth.group", output="users.json")
call_command("flush", interactive=False)
print(User.objects.count())
call_command("loaddata", "users.json")
print(User.objects.filter(groups__name="staff").delete())
