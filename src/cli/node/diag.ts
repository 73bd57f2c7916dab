/** `diag` prints what a bug report needs. `diag healthy` sets the exit code, for supervisors. `diag workers` lists the background workers. */
import { cpus, freemem, release, totalmem } from 'node:os'
import { DpsError } from '../../base/index.js'
import { packageVersion, settingsTable, shownValue } from '../../config/index.js'
import type { Worker } from '../../contract/index.js'
import type { CliCommand, Session } from '../api/session.js'
import { usageError } from '../output/errors.js'
import { columns, grouped, humanTime, shown } from '../output/format.js'

export const diag: CliCommand = async (session, [what]) => {
  if (what === undefined) return await bundle(session)
  if (what === 'healthy') return await healthy(session)
  if (what === 'workers') return await workers(session)
  throw usageError(
    `unknown command 'diag ${String(what)}'`,
    'there are: diag, diag healthy, diag workers',
  )
}

async function workers(session: Session): Promise<void> {
  const { client } = await session.running()
  const { workers } = await client.node.listWorkers({}, { signal: session.signal })
  if (session.json) {
    for (const {
      name,
      state,
      steps,
      failures,
      busyMs,
      stepMs,
      nextInMs,
      lastError: last,
    } of workers) {
      const lastError = last ? { code: last.code, message: last.message, ageMs: last.ageMs } : null
      session.value({
        name,
        state,
        steps,
        failures,
        busyMs,
        stepMs: stepMs ?? null,
        nextInMs: nextInMs ?? null,
        lastError,
      })
    }
    return
  }
  const rows = workers.map((worker) => [
    worker.name,
    stateOf(worker),
    grouped(worker.steps),
    grouped(worker.failures),
    humanTime(worker.busyMs),
    worker.lastError
      ? `${humanTime(worker.lastError.ageMs)} ago: ${shown(worker.lastError.message)}`
      : '',
  ])
  const heading = ['WORKER', 'STATE', 'STEPS', 'FAILED', 'BUSY', 'LAST ERROR']
  for (const line of columns([heading, ...rows], [2, 3, 4])) session.line(line)
}

function stateOf({ state, stepMs, nextInMs }: Worker): string {
  if (stepMs !== undefined) return `${state}, step began ${humanTime(stepMs)} ago`
  return nextInMs === undefined ? state : `${state}, next in ${humanTime(nextInMs)}`
}

/** @throws UNAVAILABLE (exit 1) with a list of the problems if the node is not healthy */
async function healthy(session: Session): Promise<void> {
  const { client } = await session.running()
  const { health } = await client.node.status({}, { signal: session.signal })
  if (health?.ok) {
    const problems = health.problems.map(({ serviceId, message, hint }) => ({
      serviceId,
      message,
      hint,
    }))
    if (session.json) session.value({ ok: true, problems })
    else {
      session.line('healthy')
      for (const { message } of problems) session.noteAsIs(`warning: ${shown(message)}`)
    }
    return
  }
  const problems = (health?.problems ?? []).map(({ serviceId, message, hint }) => {
    return `${serviceId}: ${message}${hint === '' ? '' : `; ${session.hint(hint)}`}`
  })
  throw new DpsError('UNAVAILABLE', `not healthy: ${problems.join('. ') || 'no answer'}`, {
    hint: 'see: dps-node status',
  })
}

/** The report must not contain the identity key or the API's token, so neither of them is read. */
async function bundle(session: Session): Promise<void> {
  const { client, offline } = await session.node()
  const { json } = await client.node.diagnose({}, { signal: session.signal })
  const { settings, sources } = session
  const changed: Record<string, unknown> = {}
  for (const { key } of settingsTable()) {
    const source = sources.get(key)
    if (source !== 'default') changed[key] = { value: shownValue(settings, key), source }
  }
  const report = {
    version: packageVersion(),
    nodeVersion: process.version,
    platform: `${process.platform} ${process.arch} ${release()}`,
    cpus: `${cpus().length} x ${cpus()[0]?.model ?? 'unknown'}`,
    memory: { totalBytes: totalmem(), freeBytes: freemem() },
    running: !offline,
    settings: changed,
    node: parsed(json),
  }
  if (session.json) session.value(report)
  else session.out.line(JSON.stringify(report, null, 2))
}

function parsed(json: string): unknown {
  try {
    return JSON.parse(json)
  } catch {
    return { unreadable: shown(json.slice(0, 500)) }
  }
}
