use rkv_tables::prelude::*;

/// Something to do.
#[table(tasks)]
pub struct Task {
    #[key]
    id: u64,
    text: String,
    #[index]
    done: bool,
    /// When a task that is done is forgotten.
    #[timer(Todo::forget)]
    until: Option<Steady>,
    #[index]
    owner: Option<String>,
}

pub struct Todo;

#[service(tables(Task), events(finished = Task))]
impl Todo {
    /// Adds a task, and returns its id.
    pub fn add(tx: &mut Tx, text: String) -> Result<u64> {
        let id = tx.next_id();
        tx.insert(&Task { id, text, done: false, until: None, owner: None })?;
        Ok(id)
    }

    /// Marks a task as done. It is kept for a day.
    pub fn finish(tx: &mut Tx, id: u64) -> Result<()> {
        let mut task: Task = tx.require(id)?;
        if task.done {
            return refuse(10, format!("task {id} is done already"));
        }
        task.done = true;
        task.until = Some(tx.now() + Duration::from_secs(24 * 60 * 60));
        tx.emit(Self::FINISHED, id, &task);
        tx.put(&task)
    }

    /// The tasks that are not done, the oldest first.
    pub fn open(db: &Db, after: Option<Cursor>) -> Result<Page<Task>> {
        db.find(Task::BY_DONE, false)?.page(after, 100)
    }

    /// Gives a task to somebody.
    pub fn assign(tx: &mut Tx, id: u64, owner: String) -> Result<()> {
        let task: Task = tx.require(id)?;
        tx.put(&Task { owner: Some(owner), ..task })
    }

    /// The tasks of somebody.
    pub fn owned(db: &Db, owner: String, after: Option<Cursor>) -> Result<Page<Task>> {
        db.find(Task::BY_OWNER, owner)?.page(after, 100)
    }

    fn forget(tx: &mut Tx, task: Task) -> Result<()> {
        tx.delete(&task)
    }
}

#[cfg(test)]
mod tests {
    use rkv_tables::Test;

    use super::*;

    #[test]
    fn a_task_is_finished_once_and_then_forgotten() -> Result<()> {
        let mut test = Test::<Todo>::new();
        let id = test.run(|tx| Todo::add(tx, "sweep".to_owned()))?;
        test.run(|tx| Todo::finish(tx, id))?;
        assert!(test.run(|tx| Todo::finish(tx, id)).is_err());
        test.advance(Duration::from_secs(24 * 60 * 60));
        assert!(test.read(|db| db.get::<Task>(id)).is_none());
        Ok(())
    }
}
