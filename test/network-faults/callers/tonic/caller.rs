//! Makes tonic calls on command. caller.ts documents the line protocol. Usage: caller HOST:PORT
use std::collections::HashMap;
use std::time::Duration;

use base64::prelude::{Engine, BASE64_STANDARD};
use bytes::{Buf, BufMut, Bytes};
use http::uri::PathAndQuery;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::sync::mpsc::{unbounded_channel, UnboundedSender};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// A codec that passes messages through as raw bytes.
#[derive(Clone, Default)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = RawCodec;
    type Decoder = RawCodec;

    fn encoder(&mut self) -> RawCodec {
        RawCodec
    }

    fn decoder(&mut self) -> RawCodec {
        RawCodec
    }
}

impl Encoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

fn emit_message(number: &str, message: &Bytes) {
    println!("{number} message {}", BASE64_STANDARD.encode(message));
}

fn emit_end(number: &str, end: &Status) {
    println!("{number} end {} {}", end.code() as i32, end.message());
}

async fn client(channel: Channel) -> Result<Grpc<Channel>, Status> {
    let mut client = Grpc::new(channel);
    let ready = client.ready().await;
    ready.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(client)
}

async fn unary(channel: Channel, number: &str, path: PathAndQuery, mut request: Request<Bytes>, deadline: Duration) -> Status {
    request.set_timeout(deadline);
    let response = async { client(channel).await?.unary(request, path, RawCodec).await };
    match response.await {
        Ok(response) => {
            emit_message(number, response.get_ref());
            Status::ok("")
        }
        // tonic reports a client-side timeout as Cancelled.
        Err(end) if end.code() == Code::Cancelled => Status::deadline_exceeded(end.message()),
        Err(end) => end,
    }
}

async fn stream(channel: Channel, number: &str, path: PathAndQuery, messages: UnboundedReceiverStream<Bytes>) -> Result<(), Status> {
    let response = client(channel).await?.streaming(Request::new(messages), path, RawCodec).await?;
    let mut responses = response.into_inner();
    while let Some(response) = responses.message().await? {
        emit_message(number, &response);
    }
    Ok(())
}

/// An in-flight call. tonic has no cancel method, so a call is cancelled by dropping it.
struct Call {
    dropped: UnboundedSender<()>,
    messages: Option<UnboundedSender<Bytes>>,
}

fn decoded(text: &str) -> Bytes {
    BASE64_STANDARD.decode(text).expect("messages are in base64").into()
}

fn begin(channel: &Channel, words: &[&str]) -> Call {
    let (dropped, mut drops) = unbounded_channel();
    let (channel, number) = (channel.clone(), words[1].to_owned());
    let path: PathAndQuery = words[2].parse().expect("a path");
    if words[0] == "unary" {
        let deadline = Duration::from_millis(words[3].parse().expect("a number"));
        let request = Request::new(decoded(words[4]));
        tokio::spawn(async move {
            tokio::select! {
                end = unary(channel, &number, path, request, deadline) => emit_end(&number, &end),
                Some(()) = drops.recv() => emit_end(&number, &Status::cancelled("")),
            }
        });
        return Call { dropped, messages: None };
    }
    let (messages, sent) = unbounded_channel();
    tokio::spawn(async move {
        tokio::select! {
            end = stream(channel, &number, path, sent.into()) => emit_end(&number, &end.err().unwrap_or(Status::ok(""))),
            Some(()) = drops.recv() => emit_end(&number, &Status::cancelled("")),
        }
    });
    Call { dropped, messages: Some(messages) }
}

#[tokio::main]
async fn main() {
    let endpoint = std::env::args().nth(1).expect("HOST:PORT");
    let channel = Endpoint::from_shared(format!("http://{endpoint}")).expect("an endpoint").connect_lazy();
    let mut calls: HashMap<String, Call> = HashMap::new();
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await.expect("text") {
        let words: Vec<&str> = line.split(' ').collect();
        match words[0] {
            // The send fails harmlessly if the call has already ended.
            "cancel" => drop(calls[words[1]].dropped.send(())),
            "send" => {
                let messages = calls[words[1]].messages.as_ref().expect("a stream");
                drop(messages.send(decoded(words[2])));
            }
            _ => drop(calls.insert(words[1].to_owned(), begin(&channel, &words))),
        }
    }
}
