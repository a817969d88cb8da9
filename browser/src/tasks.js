// Waiting, failing and forgetting.

export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** For failures that peers cause and users cannot mend. */
export const debug = (error) => console.debug("warren:", error.message);

/** An error with a code of docs/reference/json.md. */
export class Refusal extends Error {
  /**
   * @param {string} error
   * @param {string} message
   */
  constructor(error, message) {
    super(message);
    this.error = error;
  }
}

/** @type {(condition: unknown, error: string, message: string) => void} */
export function refuseUnless(condition, error, message) {
  if (!condition) throw new Refusal(error, message);
}

export function timeout(ms, promise) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new Error("no answer in time")), ms);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** The result of `work`, or undefined if it throws. */
export function attempt(work) {
  try {
    return work();
  } catch (error) {
    debug(error);
  }
}

/** Sets an entry of a map that keeps the latest `most`. */
export function remember(map, most, key, value) {
  map.delete(key);
  map.set(key, value);
  if (map.size > most) map.delete(map.keys().next().value);
}
