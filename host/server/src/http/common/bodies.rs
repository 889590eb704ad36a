//! The options of a route that declare the bodies and headers of its request and responses, for the OpenAPI document.

use axum::http::StatusCode;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::route::Route;

/// The media type of a body, and its schema.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Content {
    pub(crate) media_type: &'static str,
    pub(crate) schema: fn(&mut SchemaGenerator) -> Schema,
}

impl Content {
    fn of<T: JsonSchema>(media_type: &'static str) -> Self {
        let schema = SchemaGenerator::subschema_for::<T>;
        Self { media_type, schema }
    }

    fn json<T: JsonSchema>() -> Self {
        Self::of::<T>("application/json")
    }

    fn binary(media_type: &'static str) -> Self {
        let schema = |_: &mut _| json_schema!({ "type": "string", "format": "binary" });
        Self { media_type, schema }
    }
}

impl Route {
    /// The handler reads a `T` as JSON.
    pub(crate) fn takes<T: JsonSchema>(self) -> Self {
        self.reading(Content::json::<T>())
    }

    /// The handler reads any bytes. Also for text, because generators drop an operation that takes `text/plain`.
    pub(crate) fn bytes(self) -> Self {
        self.reading(Content::binary("application/octet-stream"))
    }

    fn reading(mut self, content: Content) -> Self {
        self.body = Some(content);
        self
    }

    /// 200 with a `T` as JSON. If a route has several such options, its parameters choose the type.
    pub(crate) fn returns<T: JsonSchema>(self) -> Self {
        self.responding(StatusCode::OK, Content::json::<T>())
    }

    /// 201 with a `T` as JSON.
    pub(crate) fn creates<T: JsonSchema>(self) -> Self {
        self.responding(StatusCode::CREATED, Content::json::<T>())
    }

    /// 200 with any bytes.
    pub(crate) fn returns_bytes(self) -> Self {
        self.responding(StatusCode::OK, Content::binary("application/octet-stream"))
    }

    /// 200 with text of this media type.
    pub(crate) fn returns_media(self, media_type: &'static str) -> Self {
        self.responding(StatusCode::OK, Content::of::<String>(media_type))
    }

    /// 200 with plain text.
    pub(crate) fn returns_text(self) -> Self {
        self.returns_media("text/plain")
    }

    /// 200 with one JSON value on each line. Also declared as bytes, because generators do not know NDJSON.
    pub(crate) fn returns_lines(self) -> Self {
        self.responding(StatusCode::OK, Content::binary("application/x-ndjson"))
            .returns_bytes()
    }

    /// 200 with server-sent events.
    pub(crate) fn returns_events(self) -> Self {
        self.returns_untyped("text/event-stream")
    }

    /// 200 with any content of this media type. Validators parse JSON and events, so the schema of a text would not fit.
    pub(crate) fn returns_untyped(self, media_type: &'static str) -> Self {
        let schema = |_: &mut _| json_schema!({});
        self.responding(StatusCode::OK, Content { media_type, schema })
    }

    /// 200 without a body.
    pub(crate) fn returns_nothing(self) -> Self {
        self.responding(StatusCode::OK, None)
    }

    /// 200 with a module.
    pub(crate) fn returns_module(self) -> Self {
        self.responding(StatusCode::OK, Content::binary("application/wasm"))
    }

    /// 304, if the client has the present `ETag`.
    pub(crate) fn not_modified(self) -> Self {
        self.responding(StatusCode::NOT_MODIFIED, None)
    }

    /// The response has the key's revision as its `ETag`.
    pub(crate) fn etag(mut self) -> Self {
        self.has_etag = true;
        self
    }

    /// A follower redirects the client, unless the client asks for forwarding.
    pub(crate) fn redirects(mut self) -> Self {
        self.is_redirected = true;
        self
    }

    fn responding(mut self, status: StatusCode, content: impl Into<Option<Content>>) -> Self {
        self.responses.push((status, content.into()));
        self
    }
}
