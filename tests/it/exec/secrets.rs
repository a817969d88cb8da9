//! The arguments and variables of a job reach the job, and no log.

use fastrand::Rng;

use super::Machine;
use crate::secrets::Planted;

#[test]
fn the_arguments_and_variables_of_a_job_are_not_logged() {
    let mut dev = Machine::developer(&["-vv"]);
    let pi = dev.board("pi", &["-vv"]);
    let password = Planted::password(&mut Rng::with_seed(1));
    let variable = format!("API_KEY={}", password.input);
    let program = dev.node.dir.file("job.sh", "#!/bin/sh\n[ \"$1\" = \"$API_KEY\" ] && exit 7\n", 0o600);
    for (words, code) in [
        (&["exec", "--env", &variable, &program, &password.input][..], Some(7)),
        (&["exec", "--env", &variable["API_KEY".len()..], &program], Some(2)),
        (&["exec", &variable, &program], None),
    ] {
        let ended = dev.run(words);
        assert!(ended.code != Some(0) && code.is_none_or(|code| ended.code == Some(code)), "{ended:?}");
        password.assert_absent(&(ended.stdout + &ended.stderr));
    }
    pi.node.program.until_logged("has ended with status 7");
    password.assert_absent(&(pi.node.program.log() + &dev.node.program.log()));
}
