"""The list of devices, with their tags and jobs."""

import unittest

from nodes import Node, eventually

import warren
import warren.aio


class Devices(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.ada = Node(self, "ada", "--remember")
        self.pi = self.ada.invite_board("pi", "--tag", "camera")
        self.client = self.ada.connect()

    def device(self, name: str) -> warren.Device:
        return next(device for device in self.client.devices("den") if device.name == name)

    async def test_devices_have_their_tags_and_roles(self) -> None:
        ada = self.device("ada")
        self.assertEqual((ada.role, ada.local, ada.board, ada.tags), ("owner", True, False, ()))
        pi = self.device("pi")
        self.assertEqual((pi.room, pi.peer_id, pi.role, pi.local), ("den", self.pi.peer_id, "member", False))
        self.assertEqual((pi.online, pi.board, pi.busy, pi.caller, pi.caller_id), (True, True, False, None, None))
        self.assertIn("camera", pi.tags)
        async with await warren.aio.connect(self.ada.control) as client:
            self.assertCountEqual(await client.devices("den"), [ada, pi])

    def test_a_room_narrows_the_list(self) -> None:
        self.ada.call(cmd="invite", room="lab", role="member")
        self.assertLessEqual({"den", "lab"}, {device.room for device in self.client.devices()})
        self.assertEqual([device.name for device in self.client.devices("lab")], ["ada"])
        self.assertRaises(warren.NotInRoomError, self.client.devices, "attic")

    def test_a_busy_board_names_its_caller(self) -> None:
        script = self.ada.home / "job.sh"
        script.write_text("#!/bin/sh\nexec sleep infinity\n")
        self.ada.spawn("exec", script)
        eventually(lambda: self.device("pi").busy)
        pi = self.device("pi")
        self.assertEqual((pi.caller, pi.caller_id), ("ada", self.ada.peer_id))

    def test_devices_have_their_version_backlog_and_faults(self) -> None:
        self.assertEqual(self.device("ada").version, self.ada.call(cmd="whoami")["version"])
        self.assertEqual((self.device("ada").backlog, self.device("ada").faults), (0, ()))
        client = Node(self, "bob", "--room", "den", "--history", "/dev/null/history", history=False).connect()
        (fault,) = eventually(lambda: client.devices("den")[0].faults)
        self.assertTrue(fault.kind)
        self.assertIn("/dev/null/history", fault.message)

    def test_an_offline_device_is_listed(self) -> None:
        self.pi.stop()
        eventually(lambda: not self.device("pi").online)
