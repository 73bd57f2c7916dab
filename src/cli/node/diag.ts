/**
 * The `diag` command. On its own it prints diagnostics for a bug report. `diag healthy` is a health
 * check for process supervisors, and `diag workers` lists the background workers.
 */
import { cpus, freemem, release, totalmem } from 'node:os'
import type { Worker } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { packageVersion, settingsTable, shownValue } from '../../config/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { tilde, usageError } from '../output/errors.js'
import { columns, grouped, humanTime, shown } from '../output/format.js'
import { skippedField, warnOfSkipped } from '../output/skipped-disks.js'
import { problemJson } from './status.js'

/** Implements `diag`, `diag healthy` and `diag workers`. */
export const diag: CliCommand = async (context, [what]) => {
  if (what === undefined) return await bundle(context)
  if (what === 'healthy') return await healthy(context)
  if (what === 'workers') return await workers(context)
  throw usageError(
    `unknown command 'diag ${String(what)}'`,
    'available commands: diag, diag healthy, diag workers',
  )
}

async function workers(context: CommandContext): Promise<number> {
  const { client } = await context.running()
  const listed = await client.node.listWorkers({}, { signal: context.signal })
  printWorkers(context, listed.workers)
  return warnOfSkipped(context, listed)
}

function printWorkers(context: CommandContext, workers: readonly Worker[]): void {
  if (context.json) {
    for (const {
      name,
      state,
      steps,
      failures,
      busyMs,
      stepMs,
      nextInMs,
      lastError: last,
      disk,
    } of workers) {
      const lastError = last ? { code: last.code, message: last.message, ageMs: last.ageMs } : null
      context.value({
        name,
        state,
        steps,
        failures,
        busyMs,
        stepMs: stepMs ?? null,
        nextInMs: nextInMs ?? null,
        lastError,
        ...(disk && { disk }),
      })
    }
    return
  }
  const rows = workers.map((worker) => [
    worker.disk === '' ? worker.name : `${worker.name} (${shown(tilde(worker.disk))})`,
    stateOf(worker),
    grouped(worker.steps),
    grouped(worker.failures),
    humanTime(worker.busyMs),
    worker.lastError
      ? `${humanTime(worker.lastError.ageMs)} ago: ${shown(worker.lastError.message)}`
      : '',
  ])
  const heading = ['WORKER', 'STATE', 'STEPS', 'FAILED', 'BUSY', 'LAST ERROR']
  for (const line of columns([heading, ...rows], [2, 3, 4])) context.line(line)
}

function stateOf({ state, stepMs, nextInMs }: Worker): string {
  if (stepMs !== undefined) return `${state}, step started ${humanTime(stepMs)} ago`
  return nextInMs === undefined ? state : `${state}, next in ${humanTime(nextInMs)}`
}

/**
 * Implements `diag healthy`: prints "healthy" and any warnings if the node is healthy.
 *
 * @throws UNAVAILABLE (exit code 1) with the list of problems if it is not
 */
async function healthy(context: CommandContext): Promise<void> {
  const { client } = await context.running()
  const { health, skippedDisks } = await client.node.status({}, { signal: context.signal })
  if (health?.ok && skippedDisks.length === 0) {
    const problems = health.problems.map(problemJson)
    if (context.json) context.value({ ok: true, problems })
    else {
      context.line('healthy')
      for (const { message } of problems) context.noteAsIs(`warning: ${shown(message)}`)
    }
    return
  }
  const problems = (health?.problems ?? []).map(({ serviceId, message, hint }) => {
    return `${serviceId}: ${message}${hint === '' ? '' : `; ${context.hint(hint)}`}`
  })
  if (health?.ok) problems.push(...skippedDisks.map(({ path, reason }) => `${path}: ${reason}`))
  throw new DpsError('UNAVAILABLE', `not healthy: ${problems.join('. ') || 'no response'}`, {
    hint: 'see: dps-node status',
  })
}

/**
 * Prints the diagnostic report as JSON. It never reads the identity key or the API token, so that
 * neither can leak into a bug report.
 */
async function bundle(context: CommandContext): Promise<number> {
  const { client, offline } = await context.node()
  const diagnosis = await client.node.diagnose({}, { signal: context.signal })
  const { settings, sources } = context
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
    node: parsed(diagnosis.json),
    ...skippedField(diagnosis),
  }
  if (context.json) context.value(report)
  else context.out.line(JSON.stringify(report, null, 2))
  return warnOfSkipped(context, diagnosis)
}

function parsed(json: string): unknown {
  try {
    return JSON.parse(json)
  } catch {
    return { unreadable: shown(json.slice(0, 500)) }
  }
}
