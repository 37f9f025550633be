"""Append an event, and answer from the read model."""

from uuid import uuid4

from django.db import connection, transaction
from django.http import HttpRequest, JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path
from django.views.decorators.http import require_POST
from pydantic import ValidationError

from bridge.writer import Event, append
from shop.models import Customer
from shop.projections import OrderPlaced, customers

WAIT_S = 30


@require_POST
def place_order(request: HttpRequest) -> JsonResponse:
    try:
        order = OrderPlaced.model_validate_json(request.body)
    except ValidationError as e:
        return JsonResponse({"error": str(e)}, status=400)
    order_id, event = uuid4(), Event(payload=order, tags=["orders"])
    with transaction.atomic():
        last = append(connection, order_id, [event], expected_sequence_nr=0)
    try:  # after the commit: no relay sees the event before
        customers.wait_for_sync(order_id, last, timeout=WAIT_S)
    except TimeoutError:  # the event is stored, and will be applied later
        return JsonResponse({"id": order_id}, status=202)
    return show_customer(request, order.customer)


def show_customer(_request: HttpRequest, name: str) -> JsonResponse:
    return JsonResponse(get_object_or_404(Customer.objects.values(), name=name))


urlpatterns = [path("orders", place_order), path("customers/<name>", show_customer)]
