import { type RkvOutcome, useCommand, usePages } from "./client.ts";
import type { Ticket } from "./Hall.tsx";
import { client } from "./session.ts";

type Report = (outcome: RkvOutcome<unknown>) => void;

function TicketItem({ ticket: { seat, state, guest }, report }: { ticket: Ticket; report: Report }) {
  const buy = useCommand(client.commands.buy);
  const name = useCommand(client.commands.name);
  return (
    <li>
      <b className="badge">{seat}</b>
      <input
        key={guest}
        aria-label={`Name on ticket ${seat}`}
        placeholder="Name on the ticket"
        defaultValue={guest}
        maxLength={60}
        onKeyDown={(event) => event.key === "Enter" && event.currentTarget.blur()}
        onBlur={({ target }) => target.value !== guest && name.run({ seat, guest: target.value }).then(report)}
      />
      {state === "held" ? (
        <button
          type="button"
          className="primary"
          aria-label={`Buy ${seat}`}
          disabled={buy.isPending}
          onClick={() => buy.run({ seat }).then(report)}
        >
          Buy
        </button>
      ) : (
        <span className="done">{state === "mailed" ? "Mailed" : "Paid"}</span>
      )}
    </li>
  );
}

export function Tickets({ isSignedIn, tickets, report }: { isSignedIn: boolean; tickets: Ticket[]; report: Report }) {
  const hint = isSignedIn ? "Choose a seat. It is held for you for two minutes." : "Sign in to book seats.";
  return (
    <section className="card" aria-label="Your tickets">
      <h2>Your tickets</h2>
      {tickets.length === 0 && <p className="hint">{hint}</p>}
      <ul>
        {tickets.map((it) => (
          <TicketItem key={it.seat} ticket={it} report={report} />
        ))}
      </ul>
    </section>
  );
}

export function Sales() {
  const { items, hasMore, isLoading, loadMore, error } = usePages(client.pages.sales, {});
  return (
    <section className="card" aria-label="Latest sales">
      <h2>Latest sales</h2>
      {error && <p className="hint">{error.message}</p>}
      {items.length === 0 && !isLoading && <p className="hint">No seat is sold yet.</p>}
      <ul>
        {items.map(({ id, seat, at }) => (
          <li key={id}>
            <b className="badge">{seat}</b>
            <time className="hint" dateTime={at}>
              sold at {new Date(at).toLocaleTimeString()}
            </time>
          </li>
        ))}
      </ul>
      {hasMore && (
        <button type="button" className="more" disabled={isLoading} onClick={loadMore}>
          Show earlier sales
        </button>
      )}
    </section>
  );
}
