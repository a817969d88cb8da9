//! A keeper, a member and a removed owner forge each field of lineage, notice and admission. `WARREN_SEEDS` chooses the seeds.
//! `WARREN_VECTORS` names a file to which the trials are written, for browser/forgeries.test.js.

use data_encoding::HEXLOWER;
use prost::Message as _;
use warren_base::testing::effort;
use warren_model::derivation::Derivation;
use warren_sim::seeds;

use super::{
    family::{node, unseal},
    forger::{Forger, Forgery, INTRUDER, Part, Sent, intruder},
    *,
};
use crate::{
    boxes::BoxContent,
    keys::PartyKeys,
    notice::{Notice, State},
    stored,
};

/// The nodes beside those of [`family`]. The last three have not reached the room yet.
const THIRD_OWNER: usize = 5;
const NEW_OWNER: usize = 6;
const NEW_MEMBER: usize = 7;
const CODE_HOLDER: usize = 8;

/// A room from which the owner `PI` has removed the owner `LAPTOP`.
struct Scene {
    family: Family,
    /// What `PI` has sent. Only the first is from before the removal.
    past: Vec<(Sent, State)>,
}

/// One node that gets true and forged messages.
struct Trial<'a> {
    scene: &'a Scene,
    node: PrivateRooms,
    /// A listed node forgets its invitation unless its configuration repeats it. The member page always keeps it.
    keeps_invitation: bool,
    /// For the member page: each message and its outcome, in JSON.
    steps: Vec<String>,
}

#[test]
fn no_forgery_yields_a_reader_or_an_owner() {
    let (mut failures, mut vectors) = (Vec::new(), String::new());
    let vectors_path = std::env::var_os("WARREN_VECTORS");
    // A quick run takes a sample, whose prime stride reaches each part, edit and attacker. Vectors are complete.
    let stride = if vectors_path.is_some() { 1 } else { effort(23, 1) };
    for seed in seeds(0..3) {
        let scene = Scene::new(seed);
        let attackers = [KEEPER, EVE, LAPTOP].map(|at| (at, scene.forger(at)));
        let forgeries = (seed as usize + seed as usize / 3..).zip(Forgery::all());
        for (number, forgery) in forgeries.skip(9 * seed as usize % stride).step_by(stride) {
            // Three seeds give each forgery to each attacker, and nine do so in each kind of scene.
            let victim =
                fastrand::choice([BOB, THIRD_OWNER, NEW_OWNER, NEW_MEMBER, CODE_HOLDER]).expect("not empty");
            let mut pairs = vec![(&attackers[number % 3], victim)];
            // An owner that ends a dispute signs what it takes from the thief's state.
            if seed % 3 == 0 && forgery.is_takeover() {
                pairs.extend([(&attackers[2], THIRD_OWNER); 3]);
            }
            for ((attacker, forger), victim) in pairs {
                let name = format!("seed {seed}, {attacker} against {victim}, {forgery:?}");
                let mut trial = Trial::new(&scene, victim);
                if let Err(why) = trial.play(forger, forgery, victim) {
                    failures.push(format!("{name}: {why}"));
                }
                vectors.extend(scene.family.secrets[victim].iter().map(|secret| trial.vector(&name, secret)));
                if victim < NEW_OWNER {
                    let mut trial = Trial { keeps_invitation: false, ..Trial::new(&scene, victim) };
                    if let Err(why) = trial.play(forger, forgery, victim) {
                        failures.push(format!("{name}, without its invitation: {why}"));
                    }
                }
            }
        }
    }
    assert!(failures.is_empty(), "{} trials fail:\n{}", failures.len(), failures.join("\n"));
    if let Some(path) = vectors_path {
        std::fs::write(path, vectors).expect("a writable file");
    }
}

impl Scene {
    /// One seed in three has no recovery, one has a recovery, and one has a recovery with a new code.
    fn new(seed: u64) -> Self {
        fastrand::seed(seed);
        warren_base::testing::seed_random(seed);
        let mut family = family();
        family.invite(PI, Role::Owner, None);
        family.settle();
        let mut past = vec![family.sent(PI)];
        family.remove(PI, LAPTOP);
        past.push(family.sent(PI));
        match seed % 3 {
            0 => {}
            1 => family.recover(PI, &[], &[]),
            _ => family.code = family.renew(PI),
        }
        family.invite_owner_with_key(PI);
        past.push(family.sent(PI));
        family.invite(PI, Role::Member, None);
        past.push(family.sent(PI));
        family.add_node();
        Scene { family, past }
    }

    fn forger(&self, at: usize) -> Forger {
        let mut forger = Forger { past: self.past.clone(), ..self.family.forger(at) };
        if let Some(secret) = &self.family.secrets[at] {
            forger
                .secrets
                .push(*Derivation::new(b"warren-party", &secret.seed).secret(b"sign", &[]).expect("a key"));
        }
        forger
    }

    fn admission(&self, at: usize) -> Admission {
        let (secret, own) =
            (self.family.secrets[at].as_ref().expect("an invitation"), &self.family.nodes[at].own);
        let member = PartyKeys::of_member(own, &secret.room).expect("keys");
        Admission::new(&secret.room, &PartyKeys::new(&secret.seed).expect("keys"), &member, &own.peer)
            .expect("a proof")
    }
}

impl<'a> Trial<'a> {
    fn new(scene: &'a Scene, victim: usize) -> Self {
        let (family, mut node) = (&scene.family, node(&scene.family.nodes[victim].own.key));
        match &family.secrets[victim] {
            Some(secret) => drop(node.redeem(&room(), secret, family.time(PI)).expect("a new invitation")),
            None => node.open_by_code(&room(), &family.code).expect("a free name"),
        }
        Trial { scene, node, keeps_invitation: true, steps: Vec::new() }
    }

    fn play(&mut self, forger: &Forger, forgery: Forgery, victim: usize) -> Result<(), &'static str> {
        let Scene { family, past } = self.scene;
        let (latest, was_owner) = (&past[past.len() - 1], forger.peer == family.peer(LAPTOP));
        if victim < NEW_OWNER {
            self.hear(&past[0].0);
            if self.keeps_invitation {
                let secret = family.secrets[victim].as_ref().expect("an invitation");
                self.node.redeem(&room(), secret, family.time(PI)).expect("an open invitation");
            }
        }
        if forgery.part == Part::Admission {
            self.hear(&latest.0);
            self.show(
                &forger.admission(forgery, &[NEW_MEMBER, NEW_OWNER].map(|at| self.scene.admission(at))),
            )?;
        } else {
            self.hear(&forger.news(forgery));
            // To a node that has not heard of the removal, the laptop is still an owner.
            if !was_owner || [NEW_OWNER, NEW_MEMBER].contains(&victim) {
                self.check(past)?;
            }
            self.hear(&latest.0);
            self.hear(&forger.news(forgery));
        }
        // The node signs what it believes, if it is an owner. That may also end a dispute.
        let _ = self.node.amend(&room(), &Change::Revoke { keepers: true }, family.time(PI));
        self.check(std::slice::from_ref(latest))?;
        let is_well = self.writing().is_some_and(|access| !access.doubts_recovery_key());
        // Only a removed owner can start a dispute, and only until a recovery.
        let may_dispute = was_owner && Lineage::read(&latest.0.lineage).recovery_number() == 0;
        if is_well || may_dispute { Ok(()) } else { Err("the room does not work") }
    }

    /// Whatever the node writes, only those can read or overrule whom one of the `true_news` names.
    fn check(&self, true_news: &[(Sent, State)]) -> Result<(), &'static str> {
        let Some(access) = self.writing() else { return Ok(()) };
        let (notice, own) = (Notice::read(access.notice()).expect("a notice"), self.node.own.peer.to_bytes());
        let state = unseal(access, &self.node.own).1;
        let states = || true_news.iter().map(|(_, state)| state);
        let is_reader = |key: &Vec<u8>| {
            states()
                .flat_map(State::readers)
                .chain(state.entry(&own).map(|own| &own.seal_key))
                .any(|reader| reader == key)
        };
        if notice.open(BoxContent::Epoch, &intruder().seal_secret).is_some()
            || !state.readers().all(is_reader)
        {
            return Err("a reader too many");
        }
        for member in state.current_members().filter(|member| member.peer != own) {
            let mut entries = states().flat_map(State::current_members);
            if !entries.any(|entry| entry.peer == member.peer && entry.is_owner >= member.is_owner) {
                return Err("a member or an owner too many");
            }
        }
        let is_old_key = |sent: &Sent| Lineage::read(&sent.lineage).heads() == [access.owner()];
        if access.owner() == forger::key_of(INTRUDER)
            || true_news.len() == 1 && is_old_key(&self.scene.past[0].0)
        {
            return Err("the forger has the owners' key");
        }
        let code = |lineage: &Lineage| lineage.code().map(|link| link.to.clone());
        let mut codes = true_news.iter().map(|(sent, _)| code(&Lineage::read(&sent.lineage)));
        if codes.any(|key| key == code(&access.lineage)) { Ok(()) } else { Err("another code, or none") }
    }

    fn writing(&self) -> Option<&Access> {
        self.node.get(&room()).filter(|access| access.hold().is_none())
    }

    fn hear(&mut self, sent: &Sent) {
        self.node.update(&room(), sent.news());
        let outcome = self.writing().map_or(String::new(), |access| {
            let code = access.lineage.code().map(|link| HEXLOWER.encode(&link.to)).unwrap_or_default();
            let mut members: Vec<_> = access.listed().iter().map(PeerId::to_string).collect();
            members.sort();
            format!("{} {code} {}", access.topic(), members.join(","))
        });
        let (from, [notice, lineage]) =
            (sent.from, [&sent.notice, &sent.lineage].map(|part| HEXLOWER.encode(part)));
        self.steps.push(format!(
            r#"{{"notice":"{notice}","lineage":"{lineage}","from":"{from}","outcome":"{outcome}"}}"#
        ));
    }

    /// The intruder speaks with a forged proof. Then a true guest speaks with that proof, and with its own.
    fn show(&mut self, forged: &Admission) -> Result<(), &'static str> {
        let (guest, genuine) =
            (&self.scene.family.nodes[NEW_MEMBER].own.key, self.scene.admission(NEW_MEMBER));
        let epoch = HEXLOWER.encode(&unseal(self.writing().ok_or("closed")?, &self.node.own).0);
        let (time, stored) = (self.scene.family.time(PI), stored::encode(&self.node.rooms));
        for (author, proof) in [(&intruder().signer, forged), (guest, forged), (guest, &genuine)] {
            let is_due = author.public() == guest.public() && *proof == genuine;
            if self.node.admits(&room(), &author.public().to_peer_id(), Some(proof), time) != is_due {
                return Err("a proof is misjudged");
            }
            let (author, proof, now) =
                (secret_of(author), HEXLOWER.encode(&proof.encode_to_vec()), time.ms());
            self.steps.push(format!(
                r#"{{"admission":"{proof}","author":"{author}","epoch":"{epoch}","now":{now},"outcome":{is_due}}}"#
            ));
        }
        // A restart forgets the true guest, whom no true notice lists yet.
        self.node.rooms = stored::decode(&stored, &self.node.own).rooms;
        Ok(())
    }

    fn vector(&self, name: &str, secret: &Secret) -> String {
        let (own, steps) = (secret_of(&self.node.own.key), self.steps.join(","));
        let file = HEXLOWER.encode(&warren_model::identity::encode(&self.node.own.key).expect("a key"));
        format!(
            r#"{{"name":"{name}","identity":"{own}","file":"{file}","secret":"{secret}","steps":[{steps}]}}"#
        ) + "\n"
    }
}

fn secret_of(key: &Keypair) -> String {
    HEXLOWER.encode(key.clone().try_into_ed25519().expect("Ed25519").secret().as_ref())
}
