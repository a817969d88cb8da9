// The small parts of which the interface is built. Text enters the page only as text nodes.

/**
 * @param {string} id
 * @returns {any}
 */
export const $ = (id) => document.getElementById(id);

/**
 * Shows an error beside its field.
 * @param {string} id
 */
export function complain(id, why = "") {
  $(id + "-error").textContent = why;
  $(id).setAttribute("aria-invalid", Boolean(why));
}

/**
 * Has a form do something with the text of its field, which stays there if that fails.
 * @param {string} form
 * @param {string} id
 * @param {(text: string) => any} act Returns the error, if there is one.
 */
export function submit(form, id, act) {
  const field = $(id);
  field.addEventListener("input", () => complain(id));
  $(form).onsubmit = async (event) => {
    event.preventDefault();
    const text = field.value.trimEnd();
    if (!text.trim()) return;
    field.value = "";
    field.dispatchEvent(new Event("input"));
    const why = await act(text);
    // Unless the user is typing the next one.
    if (why && !field.value) field.value = text;
    field.dispatchEvent(new Event("change"));
    complain(id, why || "");
  };
}

/**
 * What the browser keeps under a name, after it was given a new value. Without storage, nothing.
 * @param {string} name
 * @param {string} [value]
 */
export function stored(name, value) {
  try {
    if (value) localStorage.setItem(name, value);
    return localStorage.getItem(name);
  } catch {
    return null;
  }
}
