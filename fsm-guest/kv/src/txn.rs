//! Transactions.

use std::cmp::Ordering;
use std::collections::VecDeque;

use rkv_kv_api::etcd::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, Operand,
    Operation, Outcome, PutRequest, PutResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use rkv_kv_api::{Add, Added, Refusal};

use crate::answer_size::MAX_ANSWER_BYTES;
use crate::data::{Read, Step, Write};
use crate::deletes::{self, Allowance};
use crate::key_range::KeyRange;
use crate::range::range;
use crate::record::Record;
use crate::txn_check::check;
use crate::writes;

/// A comparison of a range often fails at one of its first keys.
const EXPECTED_COMPARED: usize = 4;

/// Executes a transaction as a whole or not at all.
pub(crate) fn execute(
    data: &mut impl Write,
    step: Step,
    request: &TxnRequest,
) -> Result<TxnResponse, Refusal> {
    check(request)?;
    let mut execution = Execution::new(data, request);
    let left = Allowance::REVISION;
    data.atomically(|data| execution.run(&mut Writing { data, step, left }, request))
}

/// Executes a transaction that only reads.
pub(crate) fn read(data: &impl Read, request: &TxnRequest) -> Result<TxnResponse, Refusal> {
    check(request)?;
    Execution::new(data, request).run(&mut Reading(data), request)
}

/// The data on which the operations of a transaction run.
trait Target {
    fn data(&self) -> &impl Read;
    fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Refusal>;
    fn delete(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Refusal>;
    fn add(&mut self, request: &Add) -> Result<Added, Refusal>;
}

struct Writing<'a, D> {
    data: &'a mut D,
    step: Step,
    left: Allowance,
}

impl<D: Write> Target for Writing<'_, D> {
    fn data(&self) -> &impl Read {
        self.data
    }

    fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Refusal> {
        writes::put(self.data, self.step, request)
    }

    fn delete(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Refusal> {
        deletes::delete(self.data, self.step.revision, request, &mut self.left)
    }

    fn add(&mut self, request: &Add) -> Result<Added, Refusal> {
        writes::add(self.data, self.step, request)
    }
}

/// A [`Target`] that refuses all writes.
struct Reading<'a, D>(&'a D);

impl<D: Read> Target for Reading<'_, D> {
    fn data(&self) -> &impl Read {
        self.0
    }

    fn put(&mut self, _: &PutRequest) -> Result<PutResponse, Refusal> {
        Err(Refusal::Malformed)
    }

    fn delete(&mut self, request: &DeleteRangeRequest) -> Result<DeleteRangeResponse, Refusal> {
        let range = KeyRange::new(&request.key, &request.range_end)?;
        match range.pairs(self.0, 1).next() {
            Some(_) => Err(Refusal::Malformed),
            None => Ok(DeleteRangeResponse::default()),
        }
    }

    fn add(&mut self, _: &Add) -> Result<Added, Refusal> {
        Err(Refusal::Malformed)
    }
}

struct Execution {
    /// The result of the comparisons of each nested transaction, in execution order. All comparisons see the state
    /// before the first write. An invalid comparison is reported only when its transaction runs, so that errors of
    /// earlier operations come first.
    decisions: VecDeque<Result<bool, Refusal>>,
    bytes_left: usize,
}

impl Execution {
    fn new(data: &impl Read, request: &TxnRequest) -> Self {
        let mut execution = Self {
            decisions: VecDeque::new(),
            bytes_left: MAX_ANSWER_BYTES,
        };
        execution.decide(data, request);
        execution
    }

    fn decide(&mut self, data: &impl Read, request: &TxnRequest) {
        let mut compares = request.compare.iter();
        let decision = compares.try_fold(true, |all, compare| Ok(all & holds(data, compare)?));
        self.decisions.push_back(decision);
        for operation in decision.map_or(&[][..], |succeeded| branch(request, succeeded)) {
            if let Some(Operation::Txn(nested)) = &operation.request {
                self.decide(data, nested);
            }
        }
    }

    fn run(
        &mut self,
        target: &mut impl Target,
        request: &TxnRequest,
    ) -> Result<TxnResponse, Refusal> {
        let succeeded = self
            .decisions
            .pop_front()
            .expect("each transaction that runs was decided")?;
        let operations = branch(request, succeeded);
        let mut responses = Vec::with_capacity(operations.len());
        for operation in operations {
            responses.push(self.operate(target, operation)?);
        }
        Ok(TxnResponse {
            header: None,
            succeeded,
            responses,
        })
    }

    fn operate(
        &mut self,
        target: &mut impl Target,
        operation: &RequestOp,
    ) -> Result<ResponseOp, Refusal> {
        let request = operation.request.as_ref().ok_or(Refusal::KeyNotFound)?;
        let mut response = match request {
            Operation::Range(request) => {
                Outcome::Range(range(target.data(), request, self.bytes_left)?)
            }
            Operation::Put(request) => Outcome::Put(target.put(request)?),
            Operation::DeleteRange(request) => Outcome::DeleteRange(target.delete(request)?),
            Operation::Txn(request) => Outcome::Txn(self.run(target, request)?),
            Operation::Add(request) => Outcome::Add(target.add(request)?),
        };
        self.take_room(request, &response)?;
        let header = Some(ResponseHeader {
            revision: target.data().head().revision as i64,
            ..ResponseHeader::default()
        });
        match &mut response {
            Outcome::Range(response) => response.header = header,
            Outcome::Put(response) => response.header = header,
            Outcome::DeleteRange(response) => response.header = header,
            Outcome::Txn(response) => response.header = Some(ResponseHeader::default()),
            Outcome::Add(_) => {}
        }
        Ok(ResponseOp {
            response: Some(response),
        })
    }

    /// Counts the keys and values of a response towards the size limit. Refuses a range that was truncated for its
    /// size, because the client of a transaction cannot ask for the rest.
    fn take_room(&mut self, request: &Operation, response: &Outcome) -> Result<(), Refusal> {
        let kvs = match response {
            Outcome::Range(response) => &response.kvs[..],
            Outcome::Put(response) => response.prev_kv.as_slice(),
            Outcome::DeleteRange(response) => &response.prev_kvs[..],
            Outcome::Txn(_) | Outcome::Add(_) => return Ok(()),
        };
        let bytes = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let is_cut = match (request, response) {
            (Operation::Range(request), Outcome::Range(response)) => {
                response.more && (request.limit <= 0 || (kvs.len() as i64) < request.limit)
            }
            _ => false,
        };
        match self.bytes_left.checked_sub(bytes) {
            Some(left) if !is_cut => {
                self.bytes_left = left;
                Ok(())
            }
            _ => Err(Refusal::AnswerTooLarge),
        }
    }
}

fn branch(request: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded {
        &request.success
    } else {
        &request.failure
    }
}

fn holds<D: Read>(data: &D, compare: &Compare) -> Result<bool, Refusal> {
    let range = KeyRange::new(&compare.key, &compare.range_end)?;
    let result = CompareResult::try_from(compare.result).map_err(|_| Refusal::Malformed)?;
    let target = CompareTarget::try_from(compare.target).map_err(|_| Refusal::Malformed)?;
    let holds = |record: Option<&D::Record>| {
        let ordering = order(data, record, target, compare.target_union.as_ref());
        ordering.is_some_and(|ordering| match result {
            CompareResult::Equal => ordering == Ordering::Equal,
            CompareResult::Greater => ordering == Ordering::Greater,
            CompareResult::Less => ordering == Ordering::Less,
            CompareResult::NotEqual => ordering != Ordering::Equal,
        })
    };
    let mut pairs = range.pairs(data, EXPECTED_COMPARED).peekable();
    // An empty range counts as one missing key.
    if pairs.peek().is_none() {
        return Ok(holds(None));
    }
    Ok(pairs.all(|(_, record)| holds(Some(&record))))
}

/// Compares the stored value with the one in the request. `None` for the value of a missing key, for which no
/// comparison holds.
fn order<D: Read>(
    data: &D,
    record: Option<&D::Record>,
    target: CompareTarget,
    operand: Option<&Operand>,
) -> Option<Ordering> {
    // A missing key has zeros, and so has an operand for another target.
    let meta = record.map(Record::meta).unwrap_or_default();
    let (stored, given) = match (target, operand) {
        (CompareTarget::Value, operand) => {
            let given = match operand {
                Some(Operand::Value(given)) => &given[..],
                _ => &[],
            };
            return record.map(|record| (*data.value(record)).cmp(given));
        }
        (CompareTarget::Version, Some(Operand::Version(given))) => (meta.version as i64, *given),
        (CompareTarget::Version, _) => (meta.version as i64, 0),
        (CompareTarget::Create, Some(Operand::CreateRevision(given))) => {
            (meta.create_revision as i64, *given)
        }
        (CompareTarget::Create, _) => (meta.create_revision as i64, 0),
        (CompareTarget::Mod, Some(Operand::ModRevision(given))) => {
            (meta.mod_revision as i64, *given)
        }
        (CompareTarget::Mod, _) => (meta.mod_revision as i64, 0),
        (CompareTarget::Lease, Some(Operand::Lease(given))) => (meta.lease, *given),
        (CompareTarget::Lease, _) => (meta.lease, 0),
    };
    Some(stored.cmp(&given))
}
