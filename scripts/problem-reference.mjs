/** Generates the reference of problems and the Prometheus rules from the table in `src/health/`. */

/** Returns a duration in the largest unit that expresses it exactly, such as `90s` or `1d`. */
function duration(ms) {
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1_000 })
  const [unit, size] = units.find(([, size]) => ms % size === 0)
  return `${ms / size}${unit}`
}

function table(heading, rows) {
  const lines = [heading, heading.map(() => '---'), ...rows]
  return lines.map((cells) => `| ${cells.join(' | ')} |\n`).join('')
}

/** Returns the generated part of `docs/reference/problems.md`. */
export function problemReference({ PROBLEM_KINDS, ACTIONS }) {
  const quoted = (...words) => words.map((word) => `\`${word}\``).join(', ')
  const section = (severity) =>
    table(
      ['code', 'meaning', 'remedy', 'fails `/health`', 'notifies after', 'audience', 'id'],
      [...PROBLEM_KINDS]
        .filter(([, kind]) => kind.severity === severity)
        .map(([code, { summary, action, failsHealth, delayMs, audience, id }]) => [
          quoted(code),
          summary,
          quoted(action),
          failsHealth ? 'yes' : 'no',
          Number.isFinite(delayMs) ? duration(delayMs) : 'never',
          audience,
          quoted(id.replace('CODE', code)),
        ]),
    )
  const remedies = Object.entries(ACTIONS).map(([action, text]) => [quoted(action), text])
  const causes = [...PROBLEM_KINDS]
    .map(([code, { supersededBy, supersededAnywhereBy, notifiedWith }]) => [
      quoted(code),
      quoted(...supersededBy, ...supersededAnywhereBy),
      quoted(...notifiedWith),
    ])
    .filter(([, hidden, included]) => hidden || included)
  return [
    `## Critical problems\n\n${section('critical')}`,
    `## Warnings\n\n${section('warning')}`,
    `## Advice\n\n${section('advice')}`,
    `## Remedies\n\n${table(['remedy', 'what to do'], remedies)}`,
    `## Causes and consequences\n\n${table(['code', 'hidden by', 'notified together with'], causes)}`,
  ].join('\n')
}

/** Returns a Prometheus rule for each kind of problem that notifies. */
export function problemRules({ PROBLEM_KINDS }) {
  const rule = ([code, { severity, delayMs, summary }]) =>
    `      - alert: Dps${code.replace(/(?:^|-)(.)/g, (_, letter) => letter.toUpperCase())}
        expr: max by (job, code) (dps_problem{code="${code}"}) > 0
        for: ${duration(delayMs)}
        labels: { severity: ${severity} }
        annotations:
          summary: ${JSON.stringify(summary)}
          description: 'For the place and the remedy, run \`dps-node status\`.'
`
  return [...PROBLEM_KINDS]
    .filter(([, { delayMs }]) => Number.isFinite(delayMs))
    .map(rule)
    .join('\n')
}
