"""Finds the fields of dataclasses and pydantic models, and builds their objects."""

import dataclasses
import inspect
import sys
from collections.abc import Collection
from typing import Annotated, Any, NamedTuple, Union, get_args, get_origin, get_type_hints

NO_DEFAULT: Any = dataclasses.MISSING


@dataclasses.dataclass(frozen=True)
class Column:
    """Names the column of a field, as in `sender: Annotated[str, Column("from")]`.

    In a nested class, it names the field of the user-defined type.
    """

    name: str


class Member(NamedTuple):
    """A field of a class."""

    hint: Any
    default: Any
    """A factory stands for its default."""
    column: str


class Class:
    """The fields of a dataclass or a pydantic model."""

    def __init__(self, cls: Any) -> None:
        self.cls = cls
        self.members: dict[str, Member] = {}
        self._paths: dict[str, list[Any]] = {}
        """Where the constructor expects each field, if any of them has an alias."""
        self._may_drop_fields = False
        if not isinstance(cls, type):
            raise TypeError(f"expected a dataclass or a pydantic model, not {cls!r}")
        if hasattr(cls, "__pydantic_validator__") or hasattr(cls, "__get_validators__"):
            self._add_pydantic_fields()
        elif dataclasses.is_dataclass(cls):
            self._add_dataclass_fields()
        else:
            raise TypeError(f"expected a dataclass or a pydantic model, not {cls.__name__}")
        declared = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else ()
        self._set_later = [it.name for it in declared if not it.init]
        self._names = frozenset(self.members)

    def columns(self, available: Collection[str]) -> dict[str, str]:
        """Returns each field's column. CQL has converted a name without quotes to lower case."""
        names: dict[str, str] = {}
        for name, member in self.members.items():
            is_folded = member.column not in available and member.column.lower() in available
            column = member.column.lower() if is_folded else member.column
            if (other := names.setdefault(column, name)) != name:
                raise TypeError(f"{self.cls.__name__}.{other} and .{name} both name {column!r}")
        return {name: column for column, name in names.items()}

    def build(self, arguments: dict[str, Any]) -> Any:
        later = {name: arguments.pop(name) for name in self._set_later if name in arguments}
        try:
            instance = self.cls(**(self._aliased(arguments) if self._paths else arguments))
        except Exception as error:  # The application's validators can raise anything.
            raise ValueError(f"{type(error).__name__}: {error}") from error
        if self._may_drop_fields:
            for name in arguments.keys() - instance.model_fields_set:
                if getattr(instance, name) != arguments[name]:
                    raise ValueError(f"{self.cls.__name__}.__init__ drops the field {name!r}")
        for name, value in later.items():
            object.__setattr__(instance, name, value)
        return instance

    def check(self, value: Any) -> None:
        """Refuses an object with values that a write would drop, such as a misspelt attribute."""
        attributes = getattr(value, "__dict__", ())
        extras = getattr(value, "__pydantic_extra__", None)
        if type(value) is self.cls and not extras and self._names.issuperset(attributes):
            return
        if not isinstance(value, self.cls):
            raise TypeError(f"expected {self.cls.__name__}, not {type(value).__name__}")
        names = [*(extras or ())]
        if type(value) is not self.cls:
            names += Class(type(value)).members
        if not hasattr(value, "__post_init__"):  # That may set attributes of its own.
            names += attributes
        for name in names:
            if not (name in self.members or name.startswith("_") or hasattr(self.cls, name)):
                raise ValueError(f"cannot write {name!r}, which is no field of {self.cls.__name__}")

    def _add_dataclass_fields(self) -> None:
        hints = get_type_hints(self.cls, include_extras=True)
        for it in dataclasses.fields(self.cls):
            default = it.default_factory if it.default is NO_DEFAULT else it.default
            self._add(it.name, hints[it.name], default, [])
        for name, hint in hints.items():
            if isinstance(hint, dataclasses.InitVar) and not hasattr(self.cls, name):
                raise TypeError(f"the InitVar {self.cls.__name__}.{name} needs a default")

    def _add_pydantic_fields(self) -> None:
        cls = self.cls
        if not hasattr(cls, "__pydantic_validator__"):
            raise TypeError(f"{cls.__name__} is a model of pydantic 1: use 2.0 or later")
        is_model = hasattr(cls, "model_fields")
        if is_model:
            cls.model_rebuild()  # A deferred model has not generated its aliases yet.
        config = cls.model_config if is_model else getattr(cls, "__pydantic_config__", {})
        if not is_model and config.get("alias_generator") and _pydantic_version() < (2, 12):
            # Its fields do not show their aliases.
            raise TypeError(f"the alias_generator of {cls.__name__} needs pydantic 2.12 or later")
        has_init = getattr(cls, "__pydantic_custom_init__", False)
        parameters = inspect.signature(cls.__init__).parameters if has_init else ()
        # SQLModel's tables are not validated, and always take the names of their fields.
        takes_names = config.get("validate_by_alias") is False or config.get("table")
        paths = {}
        for name, info in (cls.model_fields if is_model else cls.__pydantic_fields__).items():
            default = NO_DEFAULT if info.is_required() else info.default
            self._add(name, info.annotation, default, info.metadata)
            alias = None if takes_names or name in parameters else info.validation_alias
            alias = getattr(alias, "choices", [alias])[0]
            paths[name] = getattr(alias, "path", [alias or name])
        for name, path in paths.items():
            if sum(other[: len(path)] == path for other in paths.values()) > 1:
                raise TypeError(f"{cls.__name__}.{name} shares its alias with another field")
        if any(path != [name] for name, path in paths.items()):
            self._paths = paths
        self._may_drop_fields = has_init

    def _add(self, name: str, hint: Any, default: Any, metadata: list[Any]) -> None:
        names = [it.name for it in [*_metadata(hint), *metadata] if isinstance(it, Column)]
        self.members[name] = Member(hint, default, names[-1] if names else name)

    def _aliased(self, arguments: dict[str, Any]) -> dict[str, Any]:
        result: dict[str, Any] = {}
        for name, value in arguments.items():
            *outer, last = self._paths[name]
            place = result
            for step in outer:
                place = place.setdefault(step, {})
            place[last] = value
        return result


def _metadata(hint: Any) -> list[Any]:
    """Returns the arguments of `Annotated`, also if the annotation is optional."""
    if get_origin(hint) is Union:
        return [it for option in get_args(hint) for it in _metadata(option)]
    return [*get_args(hint)[1:]] if get_origin(hint) is Annotated else []


def _pydantic_version() -> tuple[int, ...]:
    return tuple(map(int, sys.modules["pydantic"].VERSION.split(".")[:2]))
