//! Encodes the lasting forwards and proxies of a node as JSON.

use warren_tunnels::{Audience, ForwardRule, ForwardStatus};

use super::object::Object;

pub(super) fn forward(status: &ForwardStatus) -> String {
    let ForwardRule { peer, ends } = &status.rule;
    let object = Object::new().show("listen", &ends.listen).show("peerId", peer);
    let object = object.maybe("name", status.name.as_ref()).text("target", &ends.target());
    let object = match &ends.audience {
        Audience::Owner => object,
        Audience::AllUsers => object.flag("allUsers", true),
        Audience::Network(network) => object.show("from", network),
    };
    object.flag_if("saved", status.is_saved).maybe("error", status.error.as_ref()).line()
}
