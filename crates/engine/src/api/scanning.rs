//! Runs a search for a client.
//!
//! For each request, the node scans one slice of the history and returns the search. The client's task sends it
//! back until it is done. Thus the node handles other events between slices, and a search stops with its client.

use warren_rooms::Search;

use super::{Answer, Handle, Refusal};

impl Handle {
    /// Has the node scan slices until the history ends or the answer has no space for more hits. The scan
    /// goes back in time, but the hits are returned oldest first.
    pub(super) async fn search(&self, mut search: Box<Search>) -> Result<Answer, Refusal> {
        while search.next.is_some() && !search.is_full {
            search = self.scan(search).await?;
        }
        search.hits.reverse();
        Ok(Answer::Search(search))
    }
}
