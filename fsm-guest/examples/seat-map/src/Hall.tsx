import { type Queries, useLive } from "./client.ts";
import { client } from "./session.ts";

export type Ticket = Awaited<ReturnType<Queries["mine"]>>[number];

const ROWS = [..."ABCDEFGHIJKLMNOPQ"];
const NUMBERS = Array.from({ length: 16 }, (_, at) => at + 1);
export const SEATS = ROWS.length * NUMBERS.length;

interface Props {
  tickets: Ticket[];
  onChoose(seat: string): void;
}

/** Each row has its own live query, so a booking sends only that row to the pages. */
function Row({ row, tickets, onChoose }: Props & { row: string }) {
  const { result: taken } = useLive(client.live.row, { row });
  return (
    <div className="row">
      <span>{row}</span>
      {NUMBERS.map((number) => {
        const seat = row + number;
        const ticket = tickets.find((it) => it.seat === seat);
        const other = taken ? (taken[seat] ?? "free") : "loading";
        const state = ticket ? (ticket.state === "held" ? "chosen" : "yours") : other;
        return (
          <button
            key={seat}
            type="button"
            className={`seat ${state}`}
            aria-label={`${seat} ${state}`}
            disabled={state !== "free" && state !== "chosen"}
            onClick={() => onChoose(seat)}
          >
            {number}
          </button>
        );
      })}
      <span>{row}</span>
    </div>
  );
}

export function Hall(props: Props) {
  return (
    <section className="card hall" aria-label="Seats">
      <div className="stage">Stage</div>
      {ROWS.map((row) => (
        <Row key={row} row={row} {...props} />
      ))}
      <ul className="legend">
        {["free", "held", "sold", "chosen", "yours"].map((state) => (
          <li key={state}>
            <i className={`seat ${state}`} /> {state}
          </li>
        ))}
      </ul>
    </section>
  );
}
