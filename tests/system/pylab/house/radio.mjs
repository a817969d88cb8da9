// Runs zigbee2mqtt with a stand-in for the radio: `node radio.mjs FOLDER`, where FOLDER has its node_modules.
//
// Beside zigbee2mqtt's log it prints `entity TOPIC` for each entity that Home Assistant should show, and `switched` for
// each command that would have switched a device.

import { EventEmitter } from "node:events";
import { createRequire } from "node:module";

const load = createRequire(`${process.argv[2]}/`);

/** @returns {Promise<never>} what a device answers that sleeps */
function silence() {
  return new Promise(() => {});
}

/** A coordinator whose devices take commands to switch, and answer nothing else. */
class Radio extends EventEmitter {
  manufacturerID = 0;
  hasZdoMessageOverhead = false;
  sendZdo = silence;

  async start() {
    return "resumed";
  }

  async stop() {}

  async permitJoin() {}

  async supportsBackup() {
    return false;
  }

  async getCoordinatorIEEE() {
    return "0x0000000000000001";
  }

  async getCoordinatorVersion() {
    return { type: "lab", meta: { revision: 1 } };
  }

  async getNetworkParameters() {
    return { panID: 0x1a62, extendedPanID: `0x${"dd".repeat(8)}`, channel: 11, nwkUpdateID: 0 };
  }

  /**
   * @param {string} _address
   * @param {number} _networkAddress
   * @param {number} _endpoint
   * @param {{ cluster: { name: string }, header: { isSpecific: boolean } }} frame
   * @returns {Promise<void>}
   */
  async sendZclFrameToEndpoint(_address, _networkAddress, _endpoint, frame) {
    if (frame.cluster.name !== "genOnOff" || !frame.header.isSpecific) return silence();
    console.log("switched");
  }
}

/** @param {{ topic: string, payload: string }} message one that zigbee2mqtt publishes */
function noteEntity({ topic, payload }) {
  const component = /^homeassistant\/(\w+)\/.*\/config$/.exec(topic)?.[1];
  if (component && component !== "device_automation" && payload && JSON.parse(payload).enabled_by_default !== false) {
    console.log(`entity ${topic}`);
  }
}

load("zigbee-herdsman/dist/adapter/adapter.js").Adapter.create = async () => new Radio();
load("zigbee2mqtt/dist/util/settings.js").reRead();
const { Controller } = load("zigbee2mqtt/dist/controller.js");
const controller = new Controller(silence, process.exit);
controller.eventBus.onMQTTMessagePublished(new Radio(), noteEntity);
await controller.start();
console.log("running");
