const [customer, seats, message] = ["customer", "seats", "message"].map((id) => document.getElementById(id));

async function choose(seat, state) {
  const body = JSON.stringify({ seat, customer: customer.value });
  const options = { method: "POST", headers: { "content-type": "application/json" }, body };
  const response = await fetch(state === "held" ? "buy" : "hold", options).catch(() => null);
  message.textContent = response ? await response.text() : "The backend does not answer.";
}

for (const row of "ABCDE") {
  for (let number = 1; number <= 8; number++) {
    const button = Object.assign(document.createElement("button"), { value: row + number, disabled: true });
    button.append(button.value, " ", document.createElement("small"));
    button.addEventListener("click", () => choose(button.value, button.className));
    seats.append(button);
  }
}

function draw(map) {
  for (const button of seats.children) {
    const state = map[button.value] ?? "free";
    Object.assign(button, { className: state, disabled: state !== "free" && state !== "held" });
    button.lastChild.textContent = state;
  }
}

let stream;

function follow() {
  stream?.close();
  stream = new EventSource(`map?customer=${encodeURIComponent(customer.value)}`);
  stream.addEventListener("message", ({ data }) => draw(JSON.parse(data)));
  stream.addEventListener("open", () => message.replaceChildren());
  stream.addEventListener("error", () => message.replaceChildren("Reconnecting. The map may be outdated."));
}

customer.value = `guest-${Math.floor(Math.random() * 10_000)}@example.com`;
customer.addEventListener("change", follow);
follow();
