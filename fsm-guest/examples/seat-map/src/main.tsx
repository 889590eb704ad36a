import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App.tsx";
import { currentUser } from "./session.ts";

const root = createRoot(document.getElementById("root") as HTMLElement);
const show = (user?: string, notice?: string) =>
  root.render(
    <StrictMode>
      <App user={user} notice={notice} />
    </StrictMode>,
  );

currentUser().then(show, (error) => show(undefined, `The sign-in has failed: ${error.message}`));
