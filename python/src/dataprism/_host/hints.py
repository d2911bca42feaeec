"""From annotations to the types of SQL."""

import dataclasses
import inspect
from collections.abc import Callable, Iterable, Sequence
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin, get_type_hints, is_typeddict

from .columns import LAYOUTS, TYPES, Layout, Lists

ARRAYS: dict[str, str] = {
    "BooleanArray": "boolean", "Int16Array": "smallint", "Int32Array": "integer", "Int64Array": "bigint", "FloatArray": "real",
    "DoubleArray": "double precision", "StringArray": "text", "BinaryArray": "bytea", "Date32Array": "date", "TimestampArray": "timestamptz",
}


class DeclarationError(Exception):
    """What is wrong with a decorated function or class."""


class Field(NamedTuple):
    name: str | None
    layout: Layout
    takes_null: bool = False
    is_array: bool = False


def is_arrow(hint: Any) -> bool:
    return getattr(hint, "__module__", "").startswith("pyarrow")


def field(name: str | None, hint: Any) -> Field:
    origin, parts = get_origin(hint), get_args(hint)
    if origin in (Union, UnionType) and len(parts) == 2 and NoneType in parts:
        return field(name, next(part for part in parts if part is not NoneType))._replace(takes_null=True)
    if origin is Annotated:
        if is_arrow(parts[0]):
            return field(name, parts[1])._replace(is_array=True)
        if isinstance(parts[1], str):
            return field(name, parts[1])._replace(takes_null=NoneType in get_args(parts[0]))
        return field(name, parts[0])
    if origin is Literal:
        return field(name, type(parts[0]))
    if origin in (list, Sequence) and parts and not isinstance(element := field(name, parts[0]).layout, Lists):
        return Field(name, Lists(element))
    if is_arrow(hint) and getattr(hint, "__name__", "") in ARRAYS:
        return Field(name, LAYOUTS[ARRAYS[hint.__name__]], is_array=True)
    known = hint if isinstance(hint, str) else "jsonb" if is_typeddict(hint) else TYPES.get(origin or hint, "")
    if known in LAYOUTS:
        return Field(name, LAYOUTS[known])
    choices = ", ".join(LAYOUTS if isinstance(hint, str) else [kind.__name__ for kind in TYPES] + ["Json", "list[…]", "… | None"])
    advice = "Name its values, as in pa.StringArray or Annotated[pa.Array, str]" if is_arrow(hint) else f"Use one of {choices}"
    raise DeclarationError(f"{name or 'the result'} has the type {inspect.formatannotation(hint)}, which SQL lacks. {advice}")


def parameters(code: Callable[..., Any], skip: int = 0) -> list[tuple[str, Any]]:
    hints = get_type_hints(code, include_extras=True)
    found = list(inspect.signature(code).parameters.values())[skip:]
    for parameter in found:
        if parameter.kind > inspect.Parameter.POSITIONAL_OR_KEYWORD:
            raise DeclarationError(f"SQL cannot pass {parameter.name}: list each parameter, without a star")
        if parameter.name not in hints:
            raise DeclarationError(f"{parameter.name} needs a type annotation, as in ({parameter.name}: str)")
    return [(parameter.name, hints[parameter.name]) for parameter in found]


def arguments(code: Callable[..., Any], skip: int = 0) -> list[Field]:
    return [field(name, hint) for name, hint in parameters(code, skip)]


def returned(code: Callable[..., Any]) -> Any:
    hints = get_type_hints(code, include_extras=True)
    if "return" not in hints:
        raise DeclarationError(f"the result of {code.__name__} needs a type annotation, as in -> str")
    return hints["return"]


def element(hint: Any, advice: str) -> Any:
    origin = get_origin(hint)
    if not (isinstance(origin, type) and issubclass(origin, Iterable) and get_args(hint)):
        raise DeclarationError(advice)
    return get_args(hint)[0]


def row_type(hint: Any) -> tuple[list[Field], Callable[[Any], Sequence[Any]]]:
    """The columns of a row, and what takes its values out."""
    def as_tuple(row: Any) -> Sequence[Any]:
        if not isinstance(row, tuple) or len(row) != len(fields):
            raise TypeError(f"a row must be a tuple of {len(fields)} values")
        return row

    if get_origin(hint) is tuple:
        fields = [field(f"column{place}", part) for place, part in enumerate(get_args(hint), 1)]
        return fields, as_tuple
    if not (dataclasses.is_dataclass(hint) or is_typeddict(hint) or hasattr(hint, "_fields")):
        return [field(None, hint)], lambda value: (value,)
    hints = get_type_hints(hint, include_extras=True)
    fields = [field(name, part) for name, part in hints.items()]
    if is_typeddict(hint):
        return fields, lambda row: [row.get(name) for name in hints]
    return fields, (lambda row: [getattr(row, name) for name in hints]) if dataclasses.is_dataclass(hint) else as_tuple
