//! Why a page cannot be shown, and what to do about it.

use api::{EtcdError, KeyspaceError};
use http::StatusCode;
use tonic::Code;

pub(crate) type Result<T> = std::result::Result<T, Problem>;

#[derive(Debug)]
pub(crate) enum Problem {
    Api(EtcdError),
    /// The text is in the language of the visitor.
    Own(StatusCode, String),
}

impl From<EtcdError> for Problem {
    fn from(error: EtcdError) -> Problem {
        Problem::Api(error)
    }
}

impl From<KeyspaceError> for Problem {
    fn from(error: KeyspaceError) -> Problem {
        match error {
            KeyspaceError::Refused(error) => error.into(),
            KeyspaceError::Invalid(why) => Problem::invalid(why),
        }
    }
}

impl Problem {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Problem {
        Problem::Own(status, text.into())
    }

    pub(crate) fn invalid(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn not_found(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn refused(text: impl Into<String>) -> Problem {
        Problem::new(StatusCode::CONFLICT, text)
    }

    pub(crate) fn needs_login(&self) -> bool {
        use EtcdError::{AuthOldRevision, InvalidAuthToken, UserEmpty};
        matches!(self, Problem::Api(UserEmpty | InvalidAuthToken | AuthOldRevision))
    }

    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Problem::Own(status, _) => *status,
            _ if self.needs_login() => StatusCode::UNAUTHORIZED,
            Problem::Api(error) => match error.row().0 {
                Code::PermissionDenied => StatusCode::FORBIDDEN,
                Code::NotFound => StatusCode::NOT_FOUND,
                Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
                Code::FailedPrecondition | Code::AlreadyExists => StatusCode::CONFLICT,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            },
        }
    }

    /// The advice, followed by the error as other clients print it.
    pub(crate) fn text(&self, is_chinese: bool) -> String {
        let error = match self {
            Problem::Own(_, text) => return text.clone(),
            Problem::Api(error) => *error,
        };
        let (english, chinese) = match error {
            _ if self.needs_login() => {
                ("Your login has ended. Log in again.", "登录已失效，请重新登录。")
            }
            EtcdError::PermissionDenied => (
                "Your roles do not allow this. Ask an administrator, or log in as another user.",
                "您的角色无权执行此操作。请联系管理员，或以其他用户登录。",
            ),
            EtcdError::Compacted => (
                "That part of the history was compacted. Choose a newer revision.",
                "这部分历史已被压缩。请选择较新的修订号。",
            ),
            EtcdError::FutureRevision => (
                "That revision does not exist yet. Choose an older one.",
                "该修订号尚不存在。请选择较早的修订号。",
            ),
            EtcdError::NoSpace => (
                "The quota is used up, or a disk or the memory is full. Delete keys, compact, and run metastorectl alarm disarm.",
                "配额已用尽，或者磁盘或内存已满。请删除键并压缩，然后运行 metastorectl alarm disarm。",
            ),
            EtcdError::Unhealthy | EtcdError::LearnerNotReady => (
                "Nothing was changed: a member is down, behind, or has only just connected. Try again in a few seconds.",
                "未做任何更改：有成员已停止、落后或刚刚连接。请几秒后重试。",
            ),
            _ if error.row().0 == Code::Unavailable => (
                "The cluster cannot serve this now. See the overview. If you have sent a change, check whether it was made.",
                "集群目前无法处理此请求。请查看概览。如果您提交了更改，请确认它是否已生效。",
            ),
            _ => ("The member has refused the request.", "成员拒绝了此请求。"),
        };
        format!("{} ({})", if is_chinese { chinese } else { english }, error.text())
    }
}
