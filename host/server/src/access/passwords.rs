use std::sync::Arc;

use argon2::password_hash::phc::{Output, ParamsString, PasswordHash, Salt};
use argon2::password_hash::{self, CustomizedPasswordHasher, PasswordHasher, PasswordVerifier};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use rkv_raft::ProposeError;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

/// The maximum number of concurrent hashes. Each takes 19 MiB and about 30 ms of CPU time.
const MAX_HASHES: usize = 2;

/// A dummy hash to verify against for an unknown user, so that timing does not reveal which users exist.
const NOBODY: &str = "$argon2id$v=19$m=19456,t=2,p=1$c29tZSBzYWx0IHRoYXQ$3rRiL7T1L8kCw+4NkQkL1kK1eCqJpt8Vv3cI3o9LkxE";

/// glibc serves an allocation above 32 MiB with its own mmap, and unmaps it on free. A smaller one would stay in the
/// arena of each thread that hashed. Untouched pages cost no memory.
const MAPPED_BLOCKS: usize = (33 << 20) / Block::SIZE;

/// Argon2 with memory that returns to the system after each hash.
struct Hasher;

impl CustomizedPasswordHasher<PasswordHash> for Hasher {
    type Params = Params;

    fn hash_password_customized(
        &self,
        password: &[u8],
        salt: &[u8],
        algorithm: Option<&str>,
        version: Option<u32>,
        params: Params,
    ) -> password_hash::Result<PasswordHash> {
        let algorithm = algorithm.map_or(Ok(Algorithm::default()), Algorithm::try_from)?;
        let version = version.map_or(Ok(Version::default()), Version::try_from)?;
        let mut blocks = Vec::new();
        let reserved = blocks.try_reserve_exact(params.block_count().max(MAPPED_BLOCKS));
        reserved.map_err(|_| argon2::Error::OutOfMemory)?;
        blocks.resize(params.block_count(), Block::new());
        let mut output = vec![0; params.output_len().unwrap_or(Params::DEFAULT_OUTPUT_LEN)];
        let text = ParamsString::try_from(&params)?;
        let argon2 = Argon2::new(algorithm, version, params);
        argon2.hash_password_into_with_memory(password, salt, &mut output, blocks)?;
        Ok(PasswordHash {
            algorithm: algorithm.ident(),
            version: Some(version.into()),
            params: text,
            salt: Some(Salt::new(salt)?),
            hash: Some(Output::new(&output)?),
        })
    }
}

impl PasswordHasher<PasswordHash> for Hasher {
    fn hash_password_with_salt(
        &self,
        password: &[u8],
        salt: &[u8],
    ) -> password_hash::Result<PasswordHash> {
        self.hash_password_customized(password, salt, None, None, Params::default())
    }
}

/// Hashes and checks passwords, a few at a time.
#[derive(Debug)]
pub(super) struct Passwords(Arc<Semaphore>);

impl Passwords {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_HASHES)))
    }

    /// Runs `work` on a blocking thread. The permit moves into the work, which continues if the request is cancelled.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = Arc::clone(&self.0).acquire_owned().await;
        let work = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        work.await
    }

    /// Whether the password matches the hash. Always false without a hash.
    pub(super) async fn is_correct(&self, password: String, hash: Option<String>) -> bool {
        let checked = self.run(move || {
            let has_hash = hash.is_some();
            let hash = hash.as_deref().unwrap_or(NOBODY);
            let parsed = PasswordHash::new(hash);
            let is_same = parsed.is_ok_and(|hash| {
                let checked = Hasher.verify_password(password.as_bytes(), &hash);
                checked.is_ok()
            });
            is_same && has_hash
        });
        checked.await.unwrap_or(false)
    }

    /// Hashes a password with a random salt.
    pub(super) async fn hash(&self, password: String) -> Result<String, ProposeError> {
        let hash = self.run(move || {
            let hash: Result<PasswordHash, _> = Hasher.hash_password(password.as_bytes());
            hash.map(|hash| hash.to_string())
        });
        let failed = |reason: String| ProposeError::Stopped(format!("no password hash: {reason}"));
        let hash = hash.await.map_err(|panic| failed(panic.to_string()))?;
        hash.map_err(|error| failed(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_that_is_given_up_keeps_its_permit_until_its_hash_is_done() {
        let passwords = Passwords::new();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let request = passwords.run(move || released.recv());
        assert!(futures::FutureExt::now_or_never(request).is_none());
        assert_eq!(passwords.0.available_permits(), MAX_HASHES - 1);
        drop(release);
        assert!(passwords.0.acquire_many(MAX_HASHES as u32).await.is_ok());
    }

    #[test]
    fn hashes_are_those_of_earlier_versions() {
        let (password, salt) = (b"secret", b"sixteen bytes...");
        let earlier = Argon2::default().hash_password_with_salt(password, salt);
        let present = Hasher.hash_password_with_salt(password, salt);
        assert_eq!(present.unwrap().to_string(), earlier.unwrap().to_string());
    }

    #[tokio::test]
    async fn a_password_has_its_hash_and_no_other() {
        let passwords = Passwords::new();
        let hash = passwords.hash("secret".to_owned()).await.unwrap();
        let check = |password: &str, hash| passwords.is_correct(password.to_owned(), hash);
        assert!(check("secret", Some(hash.clone())).await);
        assert!(!check("Secret", Some(hash)).await);
        assert!(!check("", None).await);
        assert!(!check("secret", Some("nonsense".to_owned())).await);
        PasswordHash::new(NOBODY).expect("a hash that takes as long as any");
    }
}
