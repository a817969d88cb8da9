'use strict';
/* The LuCI page in node, without LuCI: luci.js WARREN CONTROL DHT_CONTROL
 *
 * Stands for LuCI: `view.extend` gives back what it is given, `E` makes objects of tag, attributes and children, `fs.exec`
 * runs the page's script if the ACL allows it, `form` records options. CONTROL is the socket of a node, and DHT_CONTROL that
 * of a node that uses the DHT. Each has a neighbour, whose socket has .friend appended. */

const assert = require('node:assert');
const { execFile, execFileSync } = require('node:child_process');
const { once } = require('node:events');
const fs = require('node:fs');
const net = require('node:net');
const path = require('node:path');

const [ warren, control, dhtControl ] = process.argv.slice(2);
const app = path.join(__dirname, '..', 'luci-app-warren');
const read = (name) => fs.readFileSync(path.join(app, name), 'utf8');
const menu = JSON.parse(read('root/usr/share/luci/menu.d/luci-app-warren.json'));
const acl = JSON.parse(read('root/usr/share/rpcd/acl.d/luci-app-warren.json'))['luci-app-warren'];

/* C's formats, as LuCI has them on strings. */
Object.defineProperty(String.prototype, 'format', {
	value: function(...words) { return this.replace(/%[sd]/g, () => String(words.shift())); }
});

function E(tag, attributes, children) {
	assert.ok(Array.isArray(children), `LuCI takes this for markup: ${children}`);
	for (const child of children)
		assert.ok(typeof child === 'string' || child.tag, `${tag} holds ${JSON.stringify(child)}`);
	return { tag, attributes, children, type: attributes.type, value: (tag === 'select' ? children[0].attributes : attributes).value || '', get textContent() { return words(this); }, replaceChildren(...fresh) { this.children = fresh; } };
}

const words = (node) => typeof node === 'string' ? node : node.children.map(words).join(' ');

/* The router's network, as ubus reports it. */
const UBUS = {
	dump: [ { 'interface': 'wan', 'ipv4-address': [ { address: '192.0.2.7', mask: 24 } ] },
		{ 'interface': 'lan', 'ipv4-address': [ { address: '192.168.7.1', mask: 23 } ] } ],
	getHostHints: { a: { ipaddrs: [ '192.168.7.20' ], name: 'nas<b>' }, b: { ipaddrs: [ '192.168.7.3' ] }, c: { ip6addrs: [ 'fd00::3' ] },
		d: { ipaddrs: [ '192.168.7.1' ], name: 'router' }, e: { ipaddrs: [ '192.0.2.1' ], name: 'modem' }, f: { ipaddrs: [ '192.168.7.20' ] } }
};

function declare({ object, method }) {
	assert.ok(acl.read.ubus[object].includes(method), `the ACL does not allow: ${object} ${method}`);
	return async () => UBUS[method];
}

function load(view, more) {
	const names = { view: { extend: (page) => page }, _: (text) => text, E, ui: { createHandlerFn() {} }, rpc: { declare },
		L: { hasViewPermission: () => true }, ...more };
	return new Function(...Object.keys(names), read(`htdocs/luci-static/resources/view/${view}.js`))(...Object.values(names));
}

let allowed = 0;
function exec(program, args) {
	const line = [ program ].concat(args).join(' ');
	assert.deepStrictEqual(acl.read.file[line], [ 'exec' ], `the ACL does not allow: ${line}`);
	allowed++;
	return runScript(control, program, args);
}

/* Stands for OpenWrt. Its procd runs one command in the background, whose words are the strings without a name. */
const OPENWRT = `
	service() { echo running; }; jsonfilter() { :; }; warren() { "$0" "$@"; }
	json_init() { : >"$PAIRING.words"; }; json_add_object() { :; }; json_add_array() { :; }; json_dump() { :; }
	json_add_string() { [ -n "$1" ] || printf '%s\\0' "$2" >>"$PAIRING.words"; }
	ubus() {
		case $3 in
		set) touch "$PAIRING.runs"; { xargs -0 env <"$PAIRING.words"; rm "$PAIRING.runs"; } >/dev/null 2>&1 & ;;
		list) [ ! -e "$PAIRING.runs" ] || echo '"running": true' ;;
		esac
	}
`;

function runScript(socket, program, args) {
	const script = OPENWRT + read(`root${program}`).replace('/etc/init.d/warren', 'service').replace('/var/run/warren/control', socket)
		.replace('/var/run/warren-service/pairing', `${socket}.pairing`).replace('/usr/share/libubox/jshn.sh', '/dev/null')
		.replace('/usr/bin/warren', warren);
	return new Promise((resolve) => execFile('sh', [ '-c', script, warren, ...args ],
		(error, stdout, stderr) => resolve({ code: error ? error.code : 0, stdout, stderr })));
}

async function status() {
	const polls = [];
	const page = load('warren/status', { fs: { exec }, poll: { add: (look) => polls.push(look) } });
	const shown = page.render(await page.load());
	const text = words(shown);
	assert.match(text, /16Uiu2HA\w+/);
	assert.match(text, /den .*friend<b>/, 'the room and who is there, as text');
	assert.match(text, /direct .*\/ip4\/127\.0\.0\.1/);
	assert.strictEqual(allowed, Object.keys(acl.read.file).length, 'the ACL allows what is needed and no more');
	await polls[0]();
	assert.match(words(shown), /16Uiu2HA\w+/, 'the second look');

	const nat = { verdict: 'unreachable', relays: [ 'RELAY' ], nats: [ { family: 'IPv4', mapping: 'endpoint-independent',
		filtering: 'address-dependent', ports: 'single', reach: 'direct to everybody' } ] };
	const behind = { ...await page.load(), nat, peers: { peers: [ { peerId: 'P', path: 'relayed', addrs: [] } ] } };
	assert.match(words(page.render(behind)), /Peers cannot dial this node.*endpoint-independent.*direct to everybody.*RELAY/);
	assert.match(words(page.render(behind)), /P through a relay/);
	assert.match(words(page.render(behind)), /reach it through relays/);
	assert.doesNotMatch(words(page.render({ ...behind, nat: { ...nat, relays: [] } })), /through relays/, 'it has no relay');

	assert.match(text, /Invite to a room/);
	assert.doesNotMatch(words(page.render({ ...behind, noRooms: {}, rooms: undefined })), /Invite to a room|Rooms/);

	assert.match(text, /Mainline DHT off/);
	const dht = { ...behind.status, mainline: 'on', mainlineNodes: 31, mainlineExternal: [ '192.0.2.7:4001' ] };
	assert.match(words(page.render({ ...behind, status: dht })), /on, 31 nodes answer 192\.0\.2\.7:4001/);

	const gone = load('warren/status', { poll: { add() {} },
		fs: { exec: async () => ({ code: 3, stdout: '', stderr: 'warren: no node answers' }) } });
	assert.match(words(gone.render(await gone.load())), /no node answers/);
	const denied = load('warren/status', { poll: { add() {} }, fs: { exec: () => Promise.reject(new Error('Permission denied')) } });
	assert.match(words(denied.render(await denied.load())), /Permission denied/);
}

const descendants = (node) => typeof node === 'string' ? [] : [ node, ...node.children.flatMap(descendants) ];

/* Opens the page for a user who may write. `change` can replace what the script has printed for an action. */
async function open(socket, change = (action, done) => done, rpc = { declare }) {
	const user = { modal: E('div', {}, []), codes: [] };
	const page = load('warren/status', {
		fs: { exec: async (program, args) => change(args[0], await runScript(socket, program, args)) },
		poll: { add(look) { user.poll = look; } }, rpc,
		ui: { createHandlerFn: (self, handler) => handler, showModal(title, parts) { user.modal = E('div', {}, parts); },
			hideModal() { user.modal = E('div', {}, []); } },
		L: { hasViewPermission: () => true, require: async () => ({ renderSVG: (text) => String(user.codes.push(text)) }) }
	});
	user.view = page.render(await page.load());
	user.find = (tag) => descendants(user.modal).filter((node) => node.tag === tag);
	user.press = (title) => [ user.modal, user.view ].flatMap(descendants)
		.find((node) => node.tag === 'button' && (node.ariaLabel ?? words(node)) === title).attributes.click();
	return user;
}

/* Pairs by clicks, while the friend's node answers the code. Resolves to the dialog with the code, and to its command. */
async function pairByClicks(user, socket) {
	await user.press('Pair a device');
	let hasEnded = false;
	const pairing = user.press('Show the code').then(() => { hasEnded = true; });
	while (!user.find('pre').some(words)) {
		assert.ok(!hasEnded, words(user.modal));
		await new Promise((resolve) => setTimeout(resolve, 50));
	}
	const shown = { text: words(user.modal), command: words(user.find('pre')[0]) };
	const code = shown.command.match(/^warren pair (\w{4}(-\w{4})+)/)?.[1];
	assert.ok(code, shown.command);
	execFileSync(warren, [ 'pair', '--control', `${socket}.friend`, code ]);
	await pairing;
	assert.match(words(user.modal), /^paired with friend/);
	return shown;
}

async function pairing() {
	const [ home, away ] = await Promise.all([ control, dhtControl ].map(async (socket) => pairByClicks(await open(socket), socket)));
	assert.match(home.command, /^warren pair \S+$/);
	assert.match(home.text, /only in the network of this router/);
	assert.match(away.command, /^warren pair \S+ --mainline/);
	assert.doesNotMatch(away.text, /only in the network of this router/);

	const user = await open(control);
	await user.press('Pair a device');
	user.find('input')[0].value = 'x'.repeat(200);
	await user.press('Show the code');
	assert.match(words(user.modal), /xxx/, 'the error quotes the name');
}

/* Gives the contact from `pairing` access by clicks. Resolves to the text of the dialog, which is empty if it has closed. */
async function allowByClicks(user, { target, address = '', ports = '', duration = '' }) {
	await user.press('Allow access');
	[ user.find('select')[0].value, user.find('select')[1].value ] = [ target, duration ];
	[ user.find('input')[0].value, user.find('input')[1].value ] = [ address, ports ];
	await user.press('Allow');
	return words(user.modal);
}

async function permissions() {
	const stored = () => JSON.parse(execFileSync(warren, [ 'allow', '--json', '--control', control ])).peers[0] ?? { rights: [] };
	const user = await open(control);
	await user.press('Allow access');
	assert.deepStrictEqual(user.find('select')[0].children.map(words),
		[ 'The whole LAN (192.168.6.0/23)', '192.168.7.3', 'nas<b> (192.168.7.20)', 'ssh on this router', 'Another address' ]);

	for (const [ wrong, error ] of [
		...[ '', 'operator', '22', '--undo', '192.168.7.3 operator' ].map((address) => [ { target: '', address }, /Write the address/ ]),
		...[ '80 operator', ',', '$(id)' ].map((ports) => [ { target: '192.168.7.20', ports }, /Write the ports/ ]),
		[ { target: '192.168.7.20', ports: '80, 70000' }, /70000/ ]
	])
		assert.match(await allowByClicks(user, wrong), error);
	assert.deepStrictEqual(stored().rights, []);

	for (const choice of [
		{ target: '192.168.6.0/23', duration: '1d' }, { target: '192.168.7.20', ports: '80,8000 - 8100 53/UDP', duration: '7d' },
		{ target: '', address: ' fd00:1::/64', ports: '443' }, { target: '192.168.7.3' }, { target: '22', ports: '80', duration: '1h' }
	])
		assert.strictEqual(await allowByClicks(user, choice), '');
	assert.deepStrictEqual(stored().rights.sort(), [ '192.168.6.0/23', '192.168.7.20:53/udp', '192.168.7.20:80', '192.168.7.20:8000-8100',
		'192.168.7.3', '22', '[fd00:1::/64]:443' ]);
	for (const line of [ /The whole LAN \(192.168.6.0\/23\) expires in (1 d 0 h|23 h 59 min) \(/, /ssh expires in (1 h 0|59) min/,
		/nas<b> \(192.168.7.20:80\) expires in (7 d 0|6 d 23) h/, /192.168.7.3 does not expire/ ])
		assert.match(words(user.view), line);

	await allowByClicks(user, { target: '192.168.6.0/23' });
	assert.match(words(user.view), /23\) does not expire/, 'allowing again replaces the expiry');
	await user.press('Withdraw nas<b> (192.168.7.20:80)');
	await user.press('Withdraw [fd00:1::/64]:443');
	assert.deepStrictEqual(stored().rights.sort(), [ '192.168.6.0/23', '192.168.7.20:53/udp', '192.168.7.20:8000-8100', '192.168.7.3', '22' ]);

	const refused = await open(control, undefined, { declare: () => () => Promise.reject(new Error('Access denied')) });
	await refused.press('Allow access');
	assert.deepStrictEqual(refused.find('select')[0].children.map(words), [ 'ssh on this router', 'Another address' ]);
}

/* Saves a proxy and a port for the contact from `pairing`, and removes both by clicks. */
async function forwards() {
	const forward = (...args) => execFileSync(warren, [ 'forward', '--control', control, ...args ]).toString();
	const { name } = JSON.parse(execFileSync(warren, [ 'contacts', '--json', '--control', control ])).peers[0];
	const server = net.createServer().listen(0, '127.0.0.1');
	await once(server, 'listening');
	const { port } = server.address();
	await once(server.close(), 'close');
	for (const [ args, details ] of [ [ [ '--socks', port, name ], 'proxy for this router' ], [ [ port, `${name}:nas.lan:80` ], 'nas.lan:80' ] ]) {
		forward('--save', ...args);
		const user = await open(control);
		assert.ok(words(user.view).includes(`127.0.0.1:${port} → ${name} ${details}`), words(user.view));
		await user.press(`Remove 127.0.0.1:${port}`);
		assert.doesNotMatch(words(user.view), /Ports of peers/);
		assert.match(forward(), /^no lasting forwards/);
	}
}

async function invitation() {
	const link = 'http://192.168.1.1:8080/peer#warren:family';
	const withLink = (action, done) => action === 'invite' ? { ...done, stdout: JSON.stringify({ ...JSON.parse(done.stdout), link }) } : done;
	for (const [ change, codes ] of [ [ undefined, [] ], [ withLink, [ link ] ] ]) {
		const user = await open(control, change);
		await user.press('Invite to a room');
		await user.press('Show the invitation');
		assert.deepStrictEqual(user.codes, codes, 'a QR code is a link that a phone opens');
		assert.match(words(user.find('pre').at(-1)), /^warren:family\?\S+#\S+$/);
		assert.strictEqual(/no link for a phone/.test(words(user.modal)), !change);
		assert.doesNotMatch(words(user.modal), /Write this down/, 'the guest may see this dialog');
		await user.press('Close');
		assert.deepStrictEqual(user.find('pre').map((code) => words(code).match(/\w{4}/g).length), change ? [] : [ 14 ],
			'only a new room gets a recovery code');
	}
}

/* The page follows a node that was well, and then is off, does not answer, or is out of reach. */
async function truth() {
	let next = (done) => ({ ...done, stdout: done.stdout.replace(/"advice":"[^"]*"/, '"advice":"nothing to do"') });
	const user = await open(control, (action, done) => next(done));
	const well = next;
	for (const [ answer, wanted ] of [
		[ (done) => ({ ...done, stdout: '{"cmd":"off"}\n' }), /warren is off/ ],
		[ () => ({ code: 3, stderr: 'warren: no node answers' }), /The node does not answer/ ],
		[ () => { throw new Error('XHR request timed out'); }, /no answer from the router/ ]
	]) {
		next = well;
		await user.poll();
		assert.match(words(user.view), /nothing to do/);
		next = answer;
		await user.poll();
		assert.match(words(user.view), wanted);
		assert.doesNotMatch(words(user.view), /nothing to do|warren runs/);
	}
}

async function settings() {
	let options = {};
	const form = { Map: class {
		constructor(package_) { assert.strictEqual(package_, 'warren'); }
		section(type, name) {
			assert.deepStrictEqual([ type, name ], [ 'NamedSection', 'main' ]);
			const tabs = [];
			return { tab: (tab) => tabs.push(tab), taboption(tab, type, name) {
				assert.ok(type && tabs.includes(tab) && !options[name], name);
				options[name] = { value() {}, depends(on) { this.mode = on.mode; } };
				return options[name];
			} };
		}
		async render() { return 'rendered'; }
	}, NamedSection: 'NamedSection', Flag: 'Flag', Value: 'Value', ListValue: 'ListValue', DynamicList: 'DynamicList' };
	const page = load('warren/settings', { form, uci: { get: (package_, section, name) => ({ keep: '3d', public_rooms: '0' })[name] } });
	page.render([ { stdout: '{"cmd":"noRooms"}\n' } ]);
	assert.deepStrictEqual([ 'room', 'public_rooms', 'keep', 'allow_forward', 'mode' ].filter((name) => options[name]),
		[ 'keep', 'allow_forward', 'mode' ], 'without rooms, only those of their options show that are set');
	options = {};
	const faults = [ { kind: 'configuration', message: 'not reloaded: <b>' }, { kind: 'clock', message: 'unset' } ];
	const { stdout } = await runScript(control, '/usr/libexec/luci-warren', [ 'show' ]);
	const faulty = stdout.replace(/"faults":\[[^\]]*\]/, `"faults":${JSON.stringify(faults)}`);
	assert.strictEqual(words(await page.render([ { stdout: faulty } ])), 'not reloaded: <b> rendered');
	options = {};
	assert.strictEqual(await page.render([ {} ]), 'rendered');
	const script = fs.readFileSync(path.join(__dirname, '../warren/files/warren.init'), 'utf8');
	for (const [ , name, mode ] of script.matchAll(/^(\w+) (both|run|relay) /gm))
		assert.strictEqual(options[name].mode || 'both', mode, `${name} shows in the mode that has it`);
	const address = '/ip4/192.0.2.7/udp/4001/quic-v1/p2p/16Uiu2HAm';
	assert.strictEqual(options.bootstrap.validate('main', address), true);
	/* The form takes what warren takes. */
	const peer = '16Uiu2HAmGHAcZdJTbyAoZARkTDFKZbzuEqFnfqX6nNpvJZoFuBmd';
	for (const [ name, value ] of [ [ 'bootstrap', '192.0.2.7:4001' ], [ 'bootstrap', 'pi.example.org' ], [ 'listen', ':4001' ],
		[ 'listen', '/IP4/0.0.0.0/TCP/4001/' ], [ 'metrics', '9464' ], [ 'metrics', 'localhost:9464' ], [ 'lan', ' 10.0.0.0/8' ],
		[ 'mailbox_for', ` /p2p/${peer}.` ], [ 'relay', `192.0.2.7:4001/p2p/${peer}` ] ]) {
		assert.strictEqual(options[name].validate('main', value), true, value);
		execFileSync(warren, [ 'run', '--check', `--${name.replace('_', '-')}`, value ]);
	}
	assert.notStrictEqual(options.bootstrap.validate('main', 'nowhere'), true);
	assert.notStrictEqual(options.relay.validate('main', '192.0.2.7:4001'), true);
	assert.strictEqual(options.metrics.validate('main', '[::1]:9464'), true);
	assert.notStrictEqual(options.metrics.validate('main', 'localhost'), true);
	assert.strictEqual(options.deny.validate('main', '16Uiu2HAmGHAcZdJTbyAoZARkTDFKZbzuEqFnfqX6nNpvJZoFuBmd'), true);
	assert.notStrictEqual(options.deny.validate('main', '?'), true);
	assert.notStrictEqual(options.room.validate('main', 'ä'.repeat(33)), true);
	const invitation = `warren:den?p&a=${'x'.repeat(50)}#${'y'.repeat(72)}`;
	assert.strictEqual(options.room.validate('main', invitation), true);
	assert.strictEqual(options.room.validate('main', `<${invitation.replace('#', '# ')}>`), true);
}

function paths() {
	for (const entry of Object.values(menu))
		if (entry.action.type === 'view')
			assert.ok(fs.existsSync(path.join(app, `htdocs/luci-static/resources/view/${entry.action.path}.js`)), entry.action.path);
		else
			assert.ok(menu[entry.action.path], entry.action.path);
	assert.deepStrictEqual([ acl.read.uci, acl.write.uci ], [ [ 'warren' ], [ 'warren' ] ]);
}

paths();
settings().then(status).then(truth).then(pairing).then(permissions).then(forwards).then(invitation)
	.then(() => console.log('the LuCI page: menu, ACL, status, pairing, permissions, forwards, invitations and settings hold'));
