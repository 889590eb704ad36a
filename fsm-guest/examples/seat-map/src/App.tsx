import { useState } from "react";
import { useCommand, useConnection, useLive } from "./client.ts";
import { Hall, SEATS } from "./Hall.tsx";
import { Sales, Tickets } from "./Panels.tsx";
import { client, signIn, signOut } from "./session.ts";

const STATES = { idle: "Connecting", connecting: "Connecting", connected: "Live", reconnecting: "Reconnecting" };

export function App({ user, notice: first }: { user?: string; notice?: string }) {
  const [notice, setNotice] = useState(first);
  const state = useConnection(client);
  const mine = useLive(client.live.mine, user ? {} : null);
  const taken = useLive(client.live.taken, {});
  const hold = useCommand(client.commands.hold);
  const release = useCommand(client.commands.release);
  const tickets = mine.result ?? [];

  const report = ({ error }: { error?: Error }) => setNotice(error?.message);
  const enter = () => signIn().catch((error) => setNotice(`The sign-in has failed: ${error.message}`));
  function choose(seat: string) {
    if (!user) setNotice("Sign in to choose a seat.");
    else (tickets.some((it) => it.seat === seat) ? release : hold).run({ seat }).then(report);
  }

  return (
    <>
      <header>
        <div>
          <p className="eyebrow">Grand Hall · Saturday, 20:00</p>
          <h1>The Quorum Quartet</h1>
        </div>
        <span role="status" className={`state ${state}`}>
          {STATES[state]}
        </span>
        {user && <span className="user">{user}</span>}
        <button type="button" className={user ? "" : "primary"} onClick={user ? signOut : enter}>
          {user ? "Sign out" : "Sign in"}
        </button>
      </header>
      <main>
        <Hall tickets={tickets} onChoose={choose} />
        <aside>
          <section className="card">
            <p className="count">
              <strong>{taken.result === undefined ? "…" : SEATS - taken.result}</strong> of {SEATS} seats are free
            </p>
            <progress aria-label="Seats taken" max={SEATS} value={taken.result ?? 0} />
          </section>
          <Tickets isSignedIn={Boolean(user)} tickets={tickets} report={report} />
          <Sales />
        </aside>
      </main>
      <p role="alert">{notice ?? (mine.error ?? taken.error)?.message}</p>
    </>
  );
}
