//! The methods and fields that a run has tested.
//!
//! A field is tested if it was sent with a value, or if both servers answered with the same value. A field
//! that is always empty is not tested.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The number of answers by method and code.
    pub answers: BTreeMap<(String, i32), usize>,
    /// Fields with a value, as `PutRequest.key`.
    pub fields: BTreeSet<String>,
}

impl Coverage {
    pub fn answer(&mut self, path: &str, code: i32) {
        *self.answers.entry((path.to_owned(), code)).or_default() += 1;
    }

    /// Adds the fields of a request.
    pub fn sent(&mut self, request: &DynamicMessage) {
        self.walk(request, None);
    }

    /// Adds the fields that have the same value in both answers.
    pub fn answered(&mut self, etcd: &DynamicMessage, subject: &DynamicMessage) {
        self.walk(etcd, Some(subject));
    }

    fn walk(&mut self, message: &DynamicMessage, other: Option<&DynamicMessage>) {
        for (field, value) in message.fields() {
            let same = other.map(|other| other.get_field(&field));
            match (value, same.as_deref()) {
                (Value::Message(inner), None) => self.walk(inner, None),
                (Value::Message(inner), Some(Value::Message(other))) => {
                    self.walk(inner, Some(other))
                }
                (Value::List(items), None) => items.iter().for_each(|item| {
                    item.as_message().into_iter().for_each(|inner| self.walk(inner, None));
                }),
                (Value::List(items), Some(Value::List(others))) => {
                    for pair in items.iter().zip(others) {
                        if let (Value::Message(inner), Value::Message(other)) = pair {
                            self.walk(inner, Some(other));
                        }
                    }
                }
                (value, Some(other)) if value != other => continue,
                _ => {}
            }
            let name = message.descriptor().full_name().to_owned();
            self.fields.insert(format!("{name}.{}", field.name()));
        }
    }

    /// Adds the coverage of another run.
    pub fn add(&mut self, other: &Coverage) {
        for (answer, count) in &other.answers {
            *self.answers.entry(answer.clone()).or_default() += count;
        }
        self.fields.extend(other.fields.iter().cloned());
    }
}
