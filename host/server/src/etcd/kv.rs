//! Keys and transactions.

use futures::stream::{self, BoxStream, StreamExt};
use rkv_etcd_api::server::kv_server::Kv;
use rkv_etcd_api::server::{CompactionResponse, RangeStreamResponse};
use rkv_etcd_api::store::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Operation, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use rkv_kv_api::{Refusal, answer, command, query, reply};
use tonic::{Request, Response, Status};

use super::paced::Paced;
use super::spliced::Spliced;
use super::{Etcd, Reply};
use crate::kv::Error;

#[tonic::async_trait]
impl Kv for Etcd {
    async fn range(&self, request: Request<RangeRequest>) -> Reply<RangeResponse> {
        let client = self.client(&request)?;
        let request = request.into_inner();
        self.answer_probe(&request)?;
        let consistency = self.consistency(request.serializable, &client);
        let mut listed = self.kv.range(request, consistency).await?;
        listed.response.header = self.header(listed.revision);
        if listed.reserved.is_none() {
            return Ok(Response::new(listed.decode()?));
        }
        let mut response = Response::new(listed.response);
        response.extensions_mut().insert(Spliced {
            fields: listed.encoded.parts,
            _reserved: listed.reserved,
        });
        response.extensions_mut().insert(Paced);
        Ok(response)
    }

    type RangeStreamStream = BoxStream<'static, Result<RangeStreamResponse, Status>>;

    async fn range_stream(&self, request: Request<RangeRequest>) -> Reply<Self::RangeStreamStream> {
        let client = self.client(&request)?;
        let request = request.into_inner();
        expect_streamable(&request)?;
        let consistency = self.consistency(request.serializable, &client);
        let mut chunks = self.kv.chunks(request, consistency)?;
        // Read within the request, so that a refusal reaches the audit log.
        let first = chunks.next().await?;
        let rest = stream::unfold(chunks, |mut chunks| async move {
            let chunk = chunks.next().await.transpose()?;
            Some((chunk, chunks))
        });
        let etcd = self.clone();
        let message = move |chunk: Result<RangeResponse, Error>| {
            let mut chunk = chunk?;
            let header = chunk.header.take();
            chunk.header = header.and_then(|header| etcd.header(header.revision));
            Ok::<_, Status>(RangeStreamResponse {
                range_response: Some(chunk),
            })
        };
        let messages = stream::iter(first.map(Ok)).chain(rest).map(message);
        let mut response: Response<Self::RangeStreamStream> = Response::new(messages.boxed());
        response.extensions_mut().insert(Paced);
        Ok(response)
    }

    async fn put(&self, request: Request<PutRequest>) -> Reply<PutResponse> {
        let client = self.client(&request)?;
        let put = command::Kind::Put(request.into_inner());
        let reply = self.kv.command(put, client).await?;
        let Some(reply::Kind::Put(mut response)) = reply.kind else {
            return Err(Error::BrokenModule.into());
        };
        response.header = self.header(reply.revision);
        Ok(Response::new(response))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Reply<DeleteRangeResponse> {
        let client = self.client(&request)?;
        let delete = command::Kind::DeleteRange(request.into_inner());
        let reply = self.kv.command(delete, client).await?;
        let Some(reply::Kind::DeleteRange(mut response)) = reply.kind else {
            return Err(Error::BrokenModule.into());
        };
        response.header = self.header(reply.revision);
        Ok(Response::new(response))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Reply<TxnResponse> {
        let client = self.client(&request)?;
        let txn = request.into_inner();
        let (revision, mut response) = match ranges(&txn) {
            Some(ranges) => {
                let is_serializable =
                    !ranges.is_empty() && ranges.iter().all(|range| range.serializable);
                let consistency = self.consistency(is_serializable, &client);
                match self.kv.ask(query::Kind::Txn(txn), consistency).await? {
                    (revision, answer::Kind::Txn(response)) => (revision, response),
                    _ => return Err(Error::BrokenModule.into()),
                }
            }
            None => self.kv.txn(txn, client).await?,
        };
        response.header = self.header(revision);
        Ok(Response::new(response))
    }

    async fn compact(&self, request: Request<CompactionRequest>) -> Reply<CompactionResponse> {
        let client = self.client(&request)?;
        let revision = request.into_inner().revision;
        if revision <= 0 {
            return Err(Error::RefusedWrite(Refusal::Compacted).into());
        }
        let header = self.header(self.kv.compact(revision, client).await?);
        Ok(Response::new(CompactionResponse { header }))
    }
}

/// Refuses the same options as etcd, with the same texts.
fn expect_streamable(request: &RangeRequest) -> Result<(), Status> {
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    let is_sorted =
        request.sort_target() != SortTarget::Key || request.sort_order() == SortOrder::Descend;
    let option = match (is_sorted, filters) {
        (false, [0, 0, 0, 0]) => return Ok(()),
        (false, _) => "revision filters",
        (true, _) => "custom sort orders",
    };
    let reason = format!("RangeStream does not support {option}");
    Err(Status::unimplemented(reason))
}

/// The ranges that a transaction reads. `None` if the transaction can write.
fn ranges(txn: &TxnRequest) -> Option<Vec<&RangeRequest>> {
    let mut ranges = Vec::new();
    for RequestOp { request } in txn.success.iter().chain(&txn.failure) {
        match request.as_ref()? {
            Operation::Range(range) => ranges.push(range),
            Operation::Txn(txn) => ranges.extend(self::ranges(txn)?),
            Operation::Put(_) | Operation::DeleteRange(_) | Operation::Add(_) => return None,
        }
    }
    Some(ranges)
}
