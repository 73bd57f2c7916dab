/**
 * The fallback page that a browser shows at the node's API address. It confirms that the node is
 * running, shows its health, and lists the next steps. It is a single page without external
 * resources. It reads the state from `/health`, which requires no token, so it contains no secrets.
 */
import { createHash } from 'node:crypto'
import { type CommandForm, commandIn } from '../../base/index.js'

const STYLE = `
:root {
  color-scheme: light dark;
  --canvas: light-dark(#f1f4f1, #111614); --sheet: light-dark(#ffffff, #191f1c); --sunken: light-dark(#f3f6f4, #141a17);
  --line: light-dark(#dfe5e1, #2c3530); --edge: light-dark(#7c8983, #728079);
  --ink: light-dark(#15201b, #e6ece8); --ink-2: light-dark(#46544d, #b0bcb6); --ink-3: light-dark(#5c6963, #98a59e);
  --warn: light-dark(#8a4f00, #f2b560); --warn-soft: light-dark(#fcefd8, #33270f);
  --font: system-ui, -apple-system, "Segoe UI", Roboto, "Noto Sans", sans-serif;
  --mono: ui-monospace, "SF Mono", "Cascadia Mono", "Noto Sans Mono", monospace;
}
* { box-sizing: border-box; margin: 0; padding: 0; }
body { min-height: 100vh; display: grid; place-items: center; padding: 24px; background: var(--canvas); color: var(--ink); font: 400 14px/20px var(--font); -webkit-font-smoothing: antialiased; }
main { width: 100%; max-width: 720px; }
svg { width: 44px; height: 44px; fill: var(--ink); display: block; margin-bottom: 16px; }
h1 { font-size: 30px; line-height: 36px; font-weight: 620; letter-spacing: -0.024em; text-wrap: balance; }
h2 { font-size: 14px; line-height: 20px; font-weight: 620; }
.lead { font-size: 16px; line-height: 24px; color: var(--ink-2); margin-top: 6px; max-width: 38em; text-wrap: pretty; }
ul { list-style: none; margin-top: 16px; display: grid; gap: 8px; }
ul:empty { display: none; }
li { position: relative; padding: 10px 12px 10px 34px; border-radius: 7px; background: var(--warn-soft); }
li::before { content: "\\25b2" / ""; position: absolute; left: 12px; color: var(--warn); font-size: 12px; }
li small { display: block; font-size: 13px; color: var(--ink-2); }
section { margin-top: 24px; padding: 20px 24px 24px; background: var(--sheet); border: 1px solid var(--line); border-radius: 14px; display: grid; gap: 16px; }
code { display: block; margin-top: 6px; padding: 7px 12px; background: var(--sunken); border: 1px solid var(--line); border-radius: 7px; font: 500 13px/20px var(--mono); overflow-x: auto; white-space: pre; }
footer { margin-top: 16px; padding: 0 24px; font-size: 13px; color: var(--ink-3); }
footer code { display: inline; margin: 0; padding: 0; border: 0; background: none; }
body.away svg { fill: none; stroke: var(--edge); stroke-dasharray: 2 1.6; }
@media (max-width: 600px) { body { padding: 24px 16px; place-items: start center; } h1 { font-size: 26px; line-height: 32px; } section { padding: 16px; } footer { padding: 0 16px; } }
`

const SCRIPT = `
const $ = (id) => document.getElementById(id)
const show = (title, lead, problems, away) => {
  $('title').textContent = title
  $('lead').textContent = lead
  document.body.classList.toggle('away', away)
  $('problems').replaceChildren(...problems.map(({ message, hint }) => {
    const item = document.createElement('li')
    item.textContent = message
    if (hint) item.append(Object.assign(document.createElement('small'), { textContent: hint }))
    return item
  }))
}
const look = async () => {
  try {
    const { ok, problems = [] } = await (await fetch('/health')).json()
    if (ok) show('This node is running.', $('lead').dataset.well, [], false)
    else show('This node is running, but needs attention.', 'It reports these problems:', problems, false)
  } catch {
    show('This node is not responding.', 'It has been stopped or is still starting. This page will update when it is back.', [], true)
  }
  setTimeout(look, 5000)
}
look()
`

const WELL = 'It stores files and serves them to other nodes. Use it from a terminal:'

const MARK =
  '<rect x="1.75" y="12.75" width="9.5" height="9.5" rx="2.4"/><rect x="12.75" y="12.75" width="9.5" height="9.5" rx="2.4"/><rect x="7.25" y="1.75" width="9.5" height="9.5" rx="2.4"/>'
const ICON = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24"><style>rect{fill:#15201b}@media(prefers-color-scheme:dark){rect{fill:#e6ece8}}</style>${MARK}</svg>`

/**
 * Renders the HTML of the start page.
 * @param form how to spell the commands shown. It is inserted without escaping, so it must not
 *   contain HTML special characters
 */
export const startPage = (form: CommandForm) => `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>dps-node</title>
<link rel="icon" href="data:image/svg+xml,${encodeURIComponent(ICON)}">
<style>${STYLE}</style>
</head>
<body>
<main>
<svg viewBox="0 0 24 24" aria-hidden="true">${MARK}</svg>
<div role="status">
<h1 id="title">This node is running.</h1>
<p class="lead" id="lead" data-well="${WELL}">${WELL}</p>
<ul id="problems"></ul>
</div>
<section>
<div><h2>Store a file and print its CID</h2><code>${commandIn(form, 'publish photo.jpg')}</code></div>
<div><h2>Download it by its CID, here or on another node</h2><code>${commandIn(form, 'get CID')}</code></div>
<div><h2>Add a second machine</h2><code>${commandIn(form, 'cluster invite')}</code></div>
<div><h2>See how this node is doing</h2><code>${commandIn(form, 'status')}</code></div>
</section>
<footer>All commands: <code>${commandIn(form, '--help')}</code></footer>
</main>
<script>${SCRIPT}</script>
</body>
</html>
`

const hashOf = (text: string) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`

/**
 * Content Security Policy of the start page. It allows only the page's own script and style, and
 * requests to this node.
 */
export const START_PAGE_POLICY = [
  "default-src 'none'",
  `script-src ${hashOf(SCRIPT)}`,
  `style-src ${hashOf(STYLE)}`,
  'img-src data:',
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join('; ')
