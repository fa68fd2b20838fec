"""PATCH as pure functions: JSON patch, JSON merge patch and strategic merge patch.

dispatch                 chooses the kind of patch by the content type
json_patch, merge_patch  RFC 6902 and RFC 7386
strategic                strategic merge patch, with strategic_lists, strategic_errors and meta (the schema's patch
                         metadata)
apply/                   server-side apply
values                   equality and type names of JSON values
errors                   the error tree
"""

from balsa_control_plane.apiserver.patch.dispatch import (
    APPLY_YAML,
    JSON_PATCH,
    MERGE_PATCH,
    STRATEGIC_MERGE_PATCH,
    apply_patch,
    media_type,
)
from balsa_control_plane.apiserver.patch.meta import FieldMeta, OpenAPIPatchSchema, PatchSchema

__all__ = [
    "APPLY_YAML",
    "JSON_PATCH",
    "MERGE_PATCH",
    "STRATEGIC_MERGE_PATCH",
    "FieldMeta",
    "OpenAPIPatchSchema",
    "PatchSchema",
    "apply_patch",
    "media_type",
]
