//! Runs a search for a client.
//!
//! The node scans one slice for each request and returns the search, and the client's task gives it back until it is done. So
//! other events have their turn between two slices, and a search ends with its client.

use super::{Answer, Handle, Refusal, search::Search};

impl Handle {
    /// Has the node scan slices until the search is done.
    pub(super) async fn search(&self, mut search: Box<Search>) -> Result<Answer, Refusal> {
        while search.next.is_some() && !search.is_full {
            search = self.scan(search).await?;
        }
        search.hits.reverse();
        Ok(Answer::Search(search))
    }
}
