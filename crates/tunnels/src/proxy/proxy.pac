
// Returns "4" or "6" and the bits of an IP address, or "" for a name.
function bitsOf(host) {
  var isIpv6 = host.indexOf(":") >= 0;
  if (!isIpv6 && !/^\d+\.\d+\.\d+\.\d+$/.test(host)) return "";
  var zeros = ":0:0:0:0:0:0:0:0".slice(0, 2 * (8 - (host.match(/\w+/g) || []).length));
  var size = isIpv6 ? 65536 : 256;
  return (isIpv6 ? "6" : "4") + host.replace("::", zeros + ":").match(/\w+/g).map(function (part) {
    return (size + parseInt(part, isIpv6 ? 16 : 10)).toString(2).slice(1);
  }).join("");
}

function FindProxyForURL(url, host) {
  host = host.toLowerCase().replace(/\.$/, "");
  var bits = bitsOf(host);
  var isHome = bits ? NETWORKS.split(" ").some(function (network) {
    var parts = network.split("/");
    return network && bits.indexOf(bitsOf(parts[0]).slice(0, 1 + Number(parts[1]))) === 0;
  }) : host.indexOf(".") < 0 && host !== "localhost" || DOMAINS.split(" ").some(function (domain) {
    return dnsDomainIs("." + host, "." + domain);
  });
  return isHome ? PROXY : "DIRECT";
}
