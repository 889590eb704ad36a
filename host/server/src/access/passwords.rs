use std::sync::Arc;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use rkv_auth::is_bcrypt;
use rkv_raft::ProposeError;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

/// The maximum number of concurrent hashes. Each takes 19 MiB and about 30 ms of CPU time.
const MAX_HASHES: usize = 2;

/// A dummy hash to verify against for an unknown user, so that timing does not reveal which users exist.
const NOBODY: &str = "$argon2id$v=19$m=19456,t=2,p=1$c29tZSBzYWx0IHRoYXQ$3rRiL7T1L8kCw+4NkQkL1kK1eCqJpt8Vv3cI3o9LkxE";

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
            if is_bcrypt(hash) {
                return bcrypt::verify(password, hash).unwrap_or(false);
            }
            let parsed = PasswordHash::new(hash);
            let is_same = parsed.is_ok_and(|hash| {
                let checked = Argon2::default().verify_password(password.as_bytes(), &hash);
                checked.is_ok()
            });
            is_same && has_hash
        });
        checked.await.unwrap_or(false)
    }

    /// Hashes a password with a random salt.
    pub(super) async fn hash(&self, password: String) -> Result<String, ProposeError> {
        let hash = self.run(move || {
            let hash: Result<PasswordHash, _> =
                Argon2::default().hash_password(password.as_bytes());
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
    async fn a_cancelled_request_holds_its_permit_until_hashing_finishes() {
        let passwords = Passwords::new();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let request = passwords.run(move || released.recv());
        assert!(futures::FutureExt::now_or_never(request).is_none());
        assert_eq!(passwords.0.available_permits(), MAX_HASHES - 1);
        drop(release);
        assert!(passwords.0.acquire_many(MAX_HASHES as u32).await.is_ok());
    }

    #[tokio::test]
    async fn a_password_verifies_only_against_its_own_native_or_bcrypt_hash() {
        let passwords = Passwords::new();
        let hash = passwords.hash("secret".to_owned()).await.unwrap();
        let check = |password: &str, hash| passwords.is_correct(password.to_owned(), hash);
        assert!(check("secret", Some(hash.clone())).await);
        assert!(!check("Secret", Some(hash)).await);
        assert!(!check("", None).await);
        assert!(!check("secret", Some("nonsense".to_owned())).await);
        let of_etcd = bcrypt::hash("secret", 4).unwrap();
        assert!(check("secret", Some(of_etcd.clone())).await);
        assert!(!check("Secret", Some(of_etcd.clone())).await);
        let endless = of_etcd.replacen("$04$", "$31$", 1);
        assert!(!check("secret", Some(endless)).await);
        PasswordHash::new(NOBODY).expect("a hash that takes as long as any");
    }
}
