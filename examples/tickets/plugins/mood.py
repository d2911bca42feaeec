"""The sentiment of a text, from DistilBERT as tuned on SST-2 (Hugging Face, Apache 2.0). The first call fetches its 270 MB."""

from functools import cache
from typing import Any

from dataprism import recorded


@cache
def model() -> Any:
    # Here, so that `dataprism test` needs neither the library nor the model.
    from transformers import pipeline
    return pipeline("text-classification", "distilbert/distilbert-base-uncased-finetuned-sst-2-english")


@recorded(version=1, timeout=600)
def anger(body: str) -> float:
    """From 0 for a friendly text to 1 for an angry one."""
    [found] = model()(body, truncation=True)
    return float(found["score"] if found["label"] == "NEGATIVE" else 1 - found["score"])
