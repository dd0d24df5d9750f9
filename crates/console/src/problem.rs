//! Why a page cannot be shown, and what to do about it.

use api::{EtcdError, KeyspaceError};
use axum::response::Response;
use http::StatusCode;
use maud::html;
use tonic::Code;

use crate::{Visit, layout, session};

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

    pub(crate) fn learner(visit: &Visit) -> Problem {
        let why = visit.t(
            "This member is a learner. Open the console of another member.",
            "此成员是学习者。请打开其他成员的控制台。",
        );
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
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
    pub(crate) fn text(&self, visit: &Visit) -> String {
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
                "The quota is used up. Delete keys, compact, and run metastorectl alarm disarm.",
                "配额已用尽。请删除键并压缩，然后运行 metastorectl alarm disarm。",
            ),
            _ if error.row().0 == Code::Unavailable => (
                "The cluster cannot serve this now; a change may still have been made. See the overview, then try again.",
                "集群目前无法处理此请求，但更改可能已经生效。请查看概览后重试。",
            ),
            _ => ("The member has refused the request.", "成员拒绝了此请求。"),
        };
        format!("{} ({})", visit.t(english, chinese), error.text())
    }

    pub(crate) fn response(&self, visit: &Visit) -> Response {
        if self.needs_login() {
            return session::form(
                visit,
                visit.caller.token.as_ref().map(|_| self.text(visit)).as_deref(),
            );
        }
        let title = visit.t("That did not work", "操作未成功");
        let content = html! {
            h1 { (title) }
            p.notice.bad role="alert" { (self.text(visit)) }
            p.actions {
                @if self.status().is_server_error() {
                    a.button href=(visit.link_here(&[])) { (visit.t("Try again", "重试")) }
                }
                @if visit.has("at") {
                    a.button href=(visit.link_here(&[("at", "")])) { (visit.t("Back to now", "回到当前")) }
                }
                a.button href="/ui/" { (visit.t("To the overview", "返回概览")) }
            }
        };
        layout::with_status(self.status(), layout::page(visit, title, content))
    }
}
