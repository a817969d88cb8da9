'use strict';
'require view';
'require fs';
'require poll';

/* What the node reports. The browser has no way to its control socket: rpcd runs `warren ctl`, in the one form that the
 * ACL names. Texts that other peers chose, as nicknames, become text nodes, never markup. */

const PROGRAM = '/usr/bin/warren';
const ARGUMENTS = [ 'ctl', '--json', '--control', '/var/run/warren/control', 'overview' ];

/* Seconds between two questions. */
const PAUSE = 5;

/* Resolves to the node's answers by the name of their command, or to an object with `trouble`, a sentence. */
function ask() {
	return fs.exec(PROGRAM, ARGUMENTS).then(function(done) {
		if (done.code !== 0)
			return { trouble: (done.stderr || '').trim() || _('The node does not answer.') };
		const answers = done.stdout.trim().split('\n').map((line) => JSON.parse(line));
		return Object.fromEntries(answers.map((answer) => [ answer.cmd, answer ]));
	}).catch(function(error) {
		return { trouble: String(error.message || error) };
	});
}

function table(titles, rows, empty) {
	const head = E('tr', { 'class': 'tr table-titles' }, titles.map((title) => E('th', { 'class': 'th' }, [ title ])));
	const body = rows.map((cells) => E('tr', { 'class': 'tr' }, cells.map((cell) => E('td', { 'class': 'td' }, [ cell ]))));
	if (!body.length)
		body.push(E('tr', { 'class': 'tr placeholder' }, [ E('td', { 'class': 'td' }, [ E('em', {}, [ empty ]) ]) ]));
	return E('table', { 'class': 'table' }, [ head ].concat(body));
}

function facts(rows) {
	return E('table', { 'class': 'table' }, rows.map(([ name, value ]) => E('tr', { 'class': 'tr' }, [
		E('td', { 'class': 'td left', 'width': '33%' }, [ name ]),
		E('td', { 'class': 'td left' }, [ value ])
	])));
}

function lines(texts) {
	return E('div', {}, texts.length ? texts.map((text) => E('div', {}, [ String(text) ])) : [ '-' ]);
}

function since(ms) {
	const minutes = Math.floor(ms / 60000), hours = Math.floor(minutes / 60), days = Math.floor(hours / 24);
	return days ? _('%d d %d h').format(days, hours % 24) : _('%d h %d min').format(hours, minutes % 60);
}

const VERDICTS = {
	reachable: _('Peers can dial this node.'),
	partly: _('Peers can dial this node by IPv6 only.'),
	unreachable: _('Peers cannot dial this node. They reach it through relays.'),
	unknown: _('Not known yet.')
};

function showMainline(status) {
	if (status.mainline === 'silent')
		return _('on, but no node answers');
	if (status.mainline !== 'on')
		return _('off');
	return lines([ _('on, %d nodes answer').format(status.mainlineNodes) ].concat(status.mainlineExternal));
}

function showNode(status) {
	return facts([
		[ _('Peer ID'), status.peerId ],
		[ _('Name'), status.nick ],
		[ _('Uptime'), since(status.uptimeMs) ],
		[ _('Listening addresses'), lines(status.listening) ],
		[ _('External addresses'), lines(status.external) ],
		[ _('Mainline DHT'), showMainline(status) ],
		[ _('Messages'), _('%d sent, %d received, %d refused').format(status.sent, status.delivered,
			status.forged + status.malformed + status.oversized) ]
	]);
}

function showNat(nat) {
	const families = nat.nats.map((one) => [ one.family, lines([
		_('mapping %s, filtering %s, ports %s').format(one.mapping, one.filtering, one.ports), one.reach
	]) ]);
	return facts([ [ _('Reachability'), VERDICTS[nat.verdict] || nat.verdict ] ]
		.concat(families, [ [ _('Relays with a reservation'), lines(nat.relays) ] ]));
}

function showPeers(answer) {
	return table([ _('Name'), _('Peer ID'), _('Path'), _('Round-trip time'), _('Addresses') ], answer.peers.map((peer) => [
		peer.nick || '-',
		peer.peerId,
		peer.path === 'relayed' ? _('through a relay') : _('direct'),
		peer.rttMs == null ? '-' : '%d ms'.format(Math.round(peer.rttMs)),
		lines(peer.addrs)
	]), _('No peer is connected.'));
}

function showRooms(answer) {
	return table([ _('Room'), _('Members') ], answer.rooms.map((room) => [
		room.room,
		lines(room.members.map((member) => member.nick || member.peerId))
	]), _('The node is in no room.'));
}

const PARTS = [
	[ 'status', _('Node'), showNode ],
	[ 'nat', _('Network'), showNat ],
	[ 'rooms', _('Rooms'), showRooms ],
	[ 'peers', _('Peers'), showPeers ]
];

function show(answers) {
	if (answers.trouble)
		return [ E('div', { 'class': 'alert-message warning' }, [ answers.trouble ]) ];
	const faults = (answers.status.faults || []).map((fault) =>
		E('div', { 'class': 'alert-message warning' }, [ fault.message ]));
	return faults.concat(PARTS.map(([ name, title, part ]) =>
		E('div', { 'class': 'cbi-section' }, [ E('h3', {}, [ title ]), part(answers[name]) ])));
}

return view.extend({
	load: ask,

	render: function(answers) {
		const parts = E('div', {}, show(answers));
		poll.add(() => ask().then((fresh) => parts.replaceChildren(...show(fresh))), PAUSE);
		return E('div', {}, [ E('h2', {}, [ 'warren' ]), parts ]);
	},

	handleSave: null,
	handleSaveApply: null,
	handleReset: null
});
