'use strict';
'require view';
'require fs';
'require poll';
'require rpc';
'require ui';

/* The first page: whether the node works, and who has access. The browser has no way to the control socket, so rpcd runs a
 * script. `E` takes a string as markup unless it is in a list, so every text is in a list. */

const PROGRAM = '/usr/libexec/luci-warren';
const SSH = '22';

/* Seconds between two questions. */
const PAUSE = 5;

/* The two calls on which LuCI's module `network` builds. That module would also need access to the keys of the Wi-Fi. */
const callInterfaces = rpc.declare({ object: 'network.interface', method: 'dump', expect: { 'interface': [] } });
const callHostHints = rpc.declare({ object: 'luci-rpc', method: 'getHostHints', expect: { '': {} } });

/** @typedef {{ address: string, mask: number }} Subnet An IPv4 address of the router, and the length of its prefix. */
/** @typedef {{ subnets: Subnet[], devices: Map<string, string> }} Lan `devices` maps each address to a name, which may be empty. */

/** The LAN when it was last read. @type {Lan} */
let lan = { subnets: [], devices: new Map() };

/** @typedef {Record<string, any>} Answer An object of docs/reference/json.md. */

/** Draws the page anew. `render` sets it. @type {() => Promise<void>} */
let refresh;

/** @type {(...words: string[]) => Promise<{ stdout?: string, stderr?: string }>} */
async function run(...words) {
	const done = await fs.exec(PROGRAM, words);
	if (done.code !== 0)
		throw Object.assign(new Error((done.stderr || '').trim() || _('The node does not answer.')), { isFromScript: true });
	return done;
}

/* Resolves to the node's answers by the name of their command, or to an object with `trouble`, a sentence, and
 * `isFromScript`, which is false if the router did not even run the script. */
function ask() {
	return run('show').then(function(done) {
		const answers = done.stdout.trim().split('\n').map((line) => JSON.parse(line));
		const rosters = answers.filter((answer) => answer.devices);
		return { ...Object.fromEntries(answers.map((answer) => [ answer.cmd, answer ])), rosters };
	}).catch(function(error) {
		return { trouble: String(error.message || error), isFromScript: Boolean(error.isFromScript) };
	});
}

/** @type {(address: string) => number} */
const toNumber = (address) => address.split('.').reduce((number, byte) => number * 256 + Number(byte), 0);

/** Returns the subnet that has an address, as 192.168.1.0/24. @type {(subnet: Subnet) => string} */
function subnetText({ address, mask }) {
	const first = toNumber(address) - toNumber(address) % 2 ** (32 - mask);
	return `${[ 24, 16, 8, 0 ].map((shift) => first >>> shift & 255).join('.')}/${mask}`;
}

/** Reads the LAN's subnets and devices. If rpcd refuses, there are none, and the user types an address. @type {() => Promise<void>} */
async function readLan() {
	const [ interfaces, hints ] = await Promise.all([ callInterfaces().catch(() => []), callHostHints().catch(() => ({})) ]);
	const subnets = interfaces.find((entry) => entry.interface === 'lan')?.['ipv4-address'] || [];
	/* The hints also have the router itself, and its neighbours in the WAN and in guest networks. */
	const isDevice = (address) => !subnets.some((subnet) => subnet.address === address) &&
		subnets.some((subnet) => subnetText({ address, mask: subnet.mask }) === subnetText(subnet));
	const devices = Object.values(hints).flatMap((hint) => (hint.ipaddrs || []).filter(isDevice).map((address) => [ address, hint.name || '' ]));
	devices.sort(([ one ], [ other ]) => toNumber(one) - toNumber(other));
	/* Several hints can have one address, as behind a repeater. One with a name wins. */
	lan = { subnets, devices: new Map([ ...devices, ...devices.filter(([ , name ]) => name) ]) };
}

/** @type {(text: string) => Element} */
const paragraph = (text) => E('p', { 'style': 'white-space: pre-line; overflow-wrap: anywhere' }, [ text ]);
/** @type {(text: string) => Element} */
const warning = (text) => E('div', { 'class': 'alert-message warning' }, [ text ]);
/** @type {(text: string) => Element} */
const copyable = (text) => E('pre', { 'style': 'white-space: pre-wrap; overflow-wrap: anywhere; user-select: all' }, [ text ]);
/** @type {(title: string, ...parts: Element[]) => Element} */
const section = (title, ...parts) => E('div', { 'class': 'cbi-section' }, [ E('h3', {}, [ title ]), ...parts ]);
/** @type {(...buttons: (Element | false)[]) => Element} */
const bar = (...buttons) => E('div', { 'style': 'display: flex; flex-wrap: wrap; gap: .5em; margin: .5em 0' }, buttons.filter(Boolean));
/** @type {(title: string, input: Element) => Element} */
const field = (title, input) => E('p', {}, [ E('label', {}, input.type === 'checkbox' ? [ input, ' ', title ] : [ lines([ title ]), input ]) ]);

/** Makes a list of choices, each a value and a title. @type {(choices: string[][]) => Element} */
const select = (choices) => E('select', { 'class': 'cbi-input-select', 'style': 'width: 100%' },
	choices.map(([ value, title ]) => E('option', { value }, [ title ])));

/** @type {(title: string, action: () => unknown, look?: string) => Element} */
function button(title, action, look = 'neutral') {
	const click = ui.createHandlerFn(null, async function() {
		try {
			await action();
		} catch (error) {
			dialog(_('That did not work'), [ paragraph(error.message) ]);
		}
		await refresh();
	});
	return E('button', { 'class': `btn cbi-button-${look}`, click, 'disabled': L.hasViewPermission() ? null : '' }, [ title ]);
}

/** @type {(title: string, parts: Element[], action?: Element) => void} */
function dialog(title, parts, action) {
	ui.showModal([ title ], [ ...parts, bar(action, button(action ? _('Cancel') : _('Close'), ui.hideModal)) ]);
}

/** A button that asks first, and then shows what the commands say. @type {(title: string, question: string, commands: string[][]) => Element} */
function graveButton(title, question, commands) {
	return button(title, () => dialog(title, [ paragraph(question) ], button(title, async function() {
		const said = [];
		/* A step that fails must not leave the access that the next one takes. */
		for (const words of commands)
			said.push(await run(...words).then((done) => paragraph((done.stdout || '') + (done.stderr || '')), (error) => warning(error.message)));
		dialog(title, said);
	}, 'negative')), 'negative');
}

/** @type {(status: Answer) => void} */
function pair(status) {
	const [ name, ssh, mainline ] = [ 'text', 'checkbox', 'checkbox' ].map((type) => E('input', { type }, []));
	const fields = [ field(_('Name of the device'), name), field(_('It may reach ssh on this router'), ssh) ];
	if (status.mainline === 'off')
		fields.push(field(_('Meet it away from home through the DHT of BitTorrent, whose nodes then see the IP address of this router'), mainline));
	dialog(_('Pair a device'), fields, button(_('Show the code'), async function() {
		await run('pair', name.value.trim(), ssh.checked ? SSH : '', mainline.checked ? 'on' : '');
		await followPairing();
	}, 'positive'));
}

/** Shows the code, and then the outcome. @type {() => Promise<void>} */
async function followPairing() {
	const command = copyable(''), reach = E('div', {}, []);
	let isCancelled = false;
	ui.showModal([ _('Pair a device') ], [
		paragraph(_('Type this on the other device. The code works once, for ten minutes.')), command, reach,
		bar(button(_('Cancel'), () => { isCancelled = true; return run('cancel').then(ui.hideModal); }))
	]);
	for (;;) {
		await new Promise((resolve) => setTimeout(resolve, 1000));
		const { stdout, stderr } = await run('pairing');
		/* The last piece is empty, or a line that is still being written. */
		const [ state, ...printed ] = stdout.split('\n').slice(0, -1);
		const [ opened, outcome ] = printed.map((line) => JSON.parse(line));
		if (isCancelled)
			return;
		if (state === 'ended')
			return dialog(_('Pair a device'), [ paragraph(outcome?.message || stderr || _('The pairing has ended.')) ]);
		if (opened?.code && !command.textContent) {
			/* The options lead a device in another network to this node. */
			command.replaceChildren([ 'warren pair', opened.code, ...opened.options ].join(' '));
			reach.replaceChildren(...reachWarnings(opened.options.length === 0));
		}
	}
}

/** Warns if a pairing code or an invitation is of no use in another network. @type {(isLocalOnly: boolean) => Element[]} */
function reachWarnings(isLocalOnly) {
	return isLocalOnly ? [ warning(_('This works only in the network of this router. For other networks, set a relay or the DHT under Advanced.')) ] : [];
}

/** @type {(text: string) => Promise<Element>} */
function qrCode(text) {
	return L.require('uqr').then((uqr) => E('p', {}, [ E('img', {
		'src': 'data:image/svg+xml,' + encodeURIComponent(uqr.renderSVG(text, { pixelSize: 5, border: 4 })),
		'alt': _('QR code'), 'style': 'max-width: 100%'
	}, []) ]), () => paragraph(_('For a QR code, install the package luci-lib-uqr under System, Software.')));
}

/** A phone can open only a link to the member page, so there is no QR code without one. @type {(answer: Answer) => Promise<Element[]>} */
async function showForPhone({ link }) {
	if (!link)
		return [ paragraph(_('There is no link for a phone. That needs the full package warren, with its web page set to an address in the LAN under Advanced.')) ];
	return [ paragraph(_('A phone in this network scans the code, or opens the link.')), await qrCode(link), copyable(link) ];
}

/** @type {(status: Answer) => void} */
function invite(status) {
	const [ room, name ] = [ status.privateRooms?.[0] || 'family', '' ].map((value) => E('input', { 'type': 'text', value }, []));
	const fields = [ field(_('Private room, which is made if it is new'), room), field(_('Name of the guest'), name) ];
	dialog(_('Invite to a room'), fields, button(_('Show the invitation'), async function() {
		const roomName = room.value.trim();
		const done = await run('invite', roomName, name.value.trim());
		const answer = JSON.parse(done.stdout);
		/* The code of a new room follows the invitation, since a guest may look at that. */
		const close = button(_('Close'), () => answer.existing ? ui.hideModal() : showRecoveryCode(roomName));
		ui.showModal([ _('Invite to a room') ], [ paragraph(_('This admits one device within seven days. Show it only to your guest.')),
			...await showForPhone(answer), paragraph(_('On a computer, give this invitation to "warren up".')), copyable(answer.invitation),
			...reachWarnings(answer.localOnly), ...(answer.notes || []).map(paragraph), paragraph(done.stderr || ''), bar(close) ]);
	}, 'positive'));
}

/** @type {(roster: Answer) => boolean} */
const isOwner = (roster) => roster.devices.some((device) => device.local && device.role === 'owner');

/** Contacts, holders of rights and members of private rooms, each once. @type {(answers: Answer) => Answer[]} */
function everybody({ contacts, allow, rosters }) {
	const all = new Map();
	function entry(id) {
		if (!all.has(id))
			all.set(id, { id, rights: [], byName: [], configured: [], seats: [] });
		return all.get(id);
	}
	for (const holder of [ ...contacts.peers, ...allow.peers ])
		Object.assign(entry(holder.peerId || `room ${holder.room}`), holder);
	for (const roster of rosters)
		for (const device of roster.devices.filter((device) => !device.local))
			entry(device.peerId).seats.push({ ...device, roster });
	return [ ...all.values() ];
}

/** Returns a permission with the name of the device or network that it covers. @type {(right: string) => string} */
function permissionTitle(right) {
	if (right === SSH)
		return 'ssh';
	if (/^\d+(\/udp)?$/.test(right))
		return _('Port %s of this router').format(right);
	const target = right.split(':')[0];
	const name = lan.subnets.map(subnetText).includes(target) ? _('The whole LAN') : lan.devices.get(target);
	/* A device chooses its own name, so the address is always shown. */
	return name ? `${name} (${right})` : right;
}

/** Turns "80, 8000-8100, 53/udp" into one permission for each. No ports mean all. @type {(target: string, typed: string) => string[]} */
function withPorts(target, typed) {
	const ports = typed.replace(/\s*[-–]\s*/g, '-').split(/[\s,]+/).filter(Boolean);
	/* Anything else could make a permission of another kind, such as `operator`, or one for all ports. */
	if (!/^[\da-f]*[.:][\da-f.:]+(\/\d+)?$/i.test(target))
		throw new Error(_('Write the address like %s').format('192.168.1.20, 192.168.2.0/24, fd00:1::/64'));
	if (ports.length ? !ports.every((port) => /^\d+(-\d+)?(\/udp)?$/i.test(port)) : typed.trim())
		throw new Error(_('Write the ports like %s').format('80, 8000-8100, 53/udp'));
	const host = target.includes(':') ? `[${target}]` : target;
	return ports.length ? ports.map((port) => `${host}:${port.toLowerCase()}`) : [ target ];
}

/** Opens the dialog that gives a peer or a room access to the LAN or to one device. @type {(id: string, title: string) => Promise<void>} */
async function allowAccess(id, title) {
	await readLan();
	const target = select([
		...[ ...new Set(lan.subnets.map(subnetText)), ...lan.devices.keys() ].map((right) => [ right, permissionTitle(right) ]),
		[ SSH, _('ssh on this router') ], [ '', _('Another address') ]
	]);
	const [ address, ports ] = [ '192.168.1.20', '80, 8000-8100, 53/udp' ].map((placeholder) =>
		E('input', { 'type': 'text', 'style': 'width: 100%', placeholder }, []));
	const duration = select([ [ '', _('No end') ], [ '1h', _('One hour') ], [ '1d', _('One day') ], [ '7d', _('One week') ] ]);
	const addressField = field(_('Address or subnet'), address);
	const portsField = field(_('Ports, or empty for all'), ports);
	const problem = E('div', { 'role': 'alert' }, []);
	target.onchange = function() {
		addressField.hidden = target.value !== '';
		portsField.hidden = target.value === SSH;
	};
	target.onchange();
	dialog(_('Access for %s').format(title), [
		field(_('What it may reach'), target), addressField, portsField, field(_('For how long'), duration),
		paragraph(_('The whole LAN does not include this router. A permission for a device follows its address, so give the device a static lease.')),
		problem
	], button(_('Allow'), async function() {
		try {
			const rights = target.value === SSH ? [ SSH ] : withPorts(target.value || address.value.trim(), ports.value);
			await run('allow', id, rights.join(' '), duration.value);
			ui.hideModal();
		} catch (error) {
			/* The dialog stays open, so that the user can correct the input. */
			problem.replaceChildren(warning(error.message));
		}
	}, 'positive'));
}

/** The router's clock may be wrong, so the browser's clock gives the date. @type {(seconds: number) => string} */
function expiryText(seconds) {
	const date = new Date(Date.now() + seconds * 1000).toLocaleString(undefined,
		{ month: 'short', day: 'numeric', hour: 'numeric', minute: '2-digit' });
	const minutes = Math.ceil(seconds / 60);
	return _('expires in %s (%s)').format(minutes < 60 ? _('%d min').format(minutes) : since(minutes * 60000), date);
}

/** One line of the list: a title with details below it, and buttons beside it. @type {(title: Element, details: string, ...buttons: (Element | false)[]) => Element} */
function listLine(title, details, ...buttons) {
	return E('div', { 'style': 'display: flex; flex-wrap: wrap; align-items: center; column-gap: 1em' }, [
		E('div', { 'style': 'flex: 1 1 12em; margin: .3em 0' }, [ title, E('div', { 'style': 'opacity: .75' }, [ details ]) ]), bar(...buttons)
	]);
}

/** @type {(holder: Answer) => Element[]} */
function permissionLines({ id, rights, byName, configured, expiring = [], expired = [] }) {
	const line = (right, details, withdraw) => E('div', { 'role': 'listitem', 'style': 'margin-left: 1em; border-top: 1px solid #8883' },
		[ listLine(lines([ permissionTitle(right) ]), details, withdraw) ]);
	const stored = [ ...new Set([ ...rights, ...byName ]) ].map(function(right) {
		const expiry = expiring.find((entry) => entry.right === right);
		const withdraw = button(_('Withdraw'), () => run('withdraw', id, right));
		withdraw.ariaLabel = _('Withdraw %s').format(permissionTitle(right));
		if (!rights.includes(right))
			return line(right, _('paused until its room confirms its name'), withdraw);
		return line(right, expiry ? expiryText(expiry.secondsLeft) : _('does not expire'), withdraw);
	});
	return [ ...stored, ...configured.map((right) => line(right, _('set under Advanced'), false)),
		...expired.map((right) => line(right, _('expired'), false)) ];
}

/** @type {(title: string, details: string[], buttons: (Element | false)[], permissions?: Element[]) => Element} */
function accessRow(title, details, buttons, permissions = []) {
	return E('div', { 'class': 'warren-access', 'style': 'border-top: 1px solid #8888; padding: .3em 0' }, [
		listLine(E('strong', {}, [ title ]), details.join(', '), ...buttons), E('div', { 'role': 'list' }, permissions)
	]);
}

/** @type {(holder: Answer) => Element} */
function holderRow(holder) {
	const { id, name, room, connected, rights, configured, seats } = holder;
	/* Names are not unique, so the end of the peer ID goes with each. */
	const title = room ? _('Members of %s').format(room) :
		`${name || seats.find((seat) => seat.name)?.name || seats[0]?.nick || ''} (…${id.slice(-6)})`;
	const details = room ? [] : [ connected || seats.some((seat) => seat.online) ? _('online') : _('offline'),
		...seats.map((seat) => `${seat.roster.room} (${seat.role})`) ];
	return accessRow(title, details, [
		button(_('Allow access'), () => allowAccess(id, title)),
		!room && ![ ...rights, ...configured ].includes(SSH) && button(_('Allow ssh'), () => run('allow', id, SSH)),
		!room && graveButton(_('Remove'),
			_('%s loses its pairing, its permissions and its place in the rooms that this router owns. It gets nothing here until you pair with it, invite it or allow it access.').format(title), [ [ 'remove', id ] ])
	], holder.shutOut ? [] : permissionLines(holder));
}

/** @type {(roster: Answer) => Element[]} */
function invitationRows(roster) {
	return roster.invitations.map(({ name, role, invitationId }) => accessRow(`${name || ''} (${invitationId})`,
		[ _('open invitation'), `${roster.room} (${role})` ],
		[ isOwner(roster) && button(_('Revoke'), () => run('revoke', roster.room, invitationId)) ]));
}

/** @type {(room: string) => Promise<void>} */
async function showRecoveryCode(room) {
	dialog(_('Recovery code for %s').format(room), [
		paragraph(_('Write this down and keep it secret. It is shown once, and gives you the room back if this router is lost.')),
		copyable((await run('recovery-code', room)).stdout)
	]);
}

/** @type {(roster: Answer) => Element} */
const recoveryButton = ({ room }) => button(_('Recovery code for %s').format(room), () => showRecoveryCode(room));

/** @type {(answers: Answer) => Element} */
function showAccess(answers) {
	const { status, rosters } = answers;
	const rows = [ ...everybody(answers).map(holderRow), ...rosters.flatMap(invitationRows) ];
	return section(_('Who has access'),
		bar(button(_('Pair a device'), () => pair(status), 'positive'), !answers.noRooms && button(_('Invite to a room'), () => invite(status), 'positive'),
			...rosters.filter((roster) => isOwner(roster) && (!roster.hasRecoveryCode || roster.recoveryCodeWaits)).map(recoveryButton)),
		...(rows.length ? rows : [ paragraph(_('Nobody has access yet.')) ]));
}

/** The lasting forwards and proxies, if there are any. @type {(answers: Answer) => Element[]} */
function showForwards({ forwards }) {
	const rows = (forwards?.forwards || []).map(function({ listen, name, peerId, target, from, saved, error }) {
		const remove = saved && button(_('Remove'), () => run('unforward', listen), 'negative');
		if (remove)
			remove.ariaLabel = `${_('Remove')} ${listen}`;
		const details = [ target === '/socks' ? _('proxy for %s').format(from || _('this router')) : target,
			!saved && _('set under Advanced'), error ];
		return listLine(E('strong', {}, [ `${listen} → ${name || peerId}` ]), details.filter(Boolean).join(', '), remove);
	});
	return rows.length ? [ section(_('Ports of peers'), ...rows) ] : [];
}

function table(titles, rows, empty) {
	if (!rows.length)
		return paragraph(empty);
	const head = E('tr', { 'class': 'tr table-titles' }, titles.map((title) => E('th', { 'class': 'th' }, [ title ])));
	const cell = (content, column) => E('td', { 'class': 'td', 'data-title': titles[column] || null }, [ content ]);
	return E('table', { 'class': 'table' }, [ head, ...rows.map((cells) => E('tr', { 'class': 'tr' }, cells.map(cell))) ]);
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
	unreachable: _('Peers cannot dial this node.'),
	unknown: _('It is not known yet whether peers can dial this node.')
};

/** @type {(nat: Answer) => string} */
function showVerdict({ verdict, relays }) {
	const text = VERDICTS[verdict] || verdict;
	return verdict === 'unreachable' && relays.length ? `${text} ${_('They reach it through relays.')}` : text;
}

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
	return facts([ ...families, [ _('Relays with a reservation'), lines(nat.relays) ] ]);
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
	if (answers.off)
		return [ paragraph(_('warren is off.')), bar(button(_('Switch on'), () => run('on'), 'positive')) ];
	const switches = bar(button(_('Restart'), () => run('restart')),
		graveButton(_('Switch off'), _('Nobody can reach this router through warren until you switch it on again.'), [ [ 'off' ] ]));
	if (answers.trouble && !answers.isFromScript)
		return [ warning(_('The state of warren is unknown, because this page gets no answer from the router.')) ];
	if (answers.trouble)
		return [ warning(_('The node does not answer. A start takes a few seconds; after that, see the system log.')), switches ];
	const { status, nat } = answers, faults = (status.faults || []).map((fault) => fault.message);
	return [
		paragraph(`${_('warren runs as %s.').format(status.nick)} ${showVerdict(nat)}`),
		...faults.map(warning), paragraph(faults.includes(status.advice) ? '' : _('Advice: %s').format(status.advice)),
		switches, showAccess(answers), ...showForwards(answers)
	];
}

/** @type {(answers: Answer) => Element[]} */
function showDetails(answers) {
	const parts = PARTS.filter(([ name ]) => answers[name]);
	return answers.status ? parts.map(([ name, title, part ]) => section(title, part(answers[name]))) : [ paragraph(answers.trouble || '-') ];
}

/** An unchanged part stays, with its focus and selection. @type {(place: Element, parts: Element[]) => void} */
function update(place, parts) {
	if (E('div', {}, parts).textContent !== place.textContent)
		place.replaceChildren(...parts);
}

return view.extend({
	load: () => Promise.all([ ask(), readLan() ]).then(([ answers ]) => answers),

	render: function(answers) {
		const main = E('div', {}, show(answers)), details = E('div', {}, showDetails(answers));
		refresh = () => ask().then(function(fresh) {
			update(main, show(fresh));
			update(details, showDetails(fresh));
		});
		poll.add(refresh, PAUSE);
		return E('div', { 'style': 'overflow-wrap: anywhere' }, [ E('h2', {}, [ 'warren' ]), main,
			E('details', {}, [ E('summary', {}, [ _('Addresses and connections') ]), details ]) ]);
	},

	handleSave: null,
	handleSaveApply: null,
	handleReset: null
});
