"""The meaning of a text, from all-MiniLM-L6-v2 (Sentence Transformers, Apache 2.0). The first call fetches its 90 MB."""

from functools import cache
from typing import Annotated, Any

from dataprism import recorded


@cache
def model() -> Any:
    # Here, so that `dataprism test` needs neither the library nor the model.
    from transformers import pipeline
    return pipeline("feature-extraction", "sentence-transformers/all-MiniLM-L6-v2")


@recorded(version=1, timeout=600)
def embed(body: str) -> list[Annotated[float, "real"]]:
    """The mean of its tokens' vectors. Texts that mean the same point the same way."""
    [tokens] = model()(body, truncation=True, return_tensors=True)
    return list(tokens.mean(dim=0).tolist())
