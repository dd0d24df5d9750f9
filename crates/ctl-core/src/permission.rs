//! What a permission of a role allows.

use metastore_proto::authpb::Permission;
use metastore_proto::authpb::permission::Type;

/// Whether a permission includes `Type::Read` or `Type::Write`.
pub fn grants(permission: &Permission, kind: Type) -> bool {
    [kind, Type::Readwrite].contains(&permission.perm_type())
}
