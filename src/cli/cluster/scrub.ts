/** The `scrub` commands, which control the periodic integrity check of all chunks on this node. */

import type { ScrubStatus } from '../../api-protocol/index.js'
import { formatDuration } from '../../config/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { reportVerify } from '../content/content.js'
import { count, localTime, shown } from '../output/format.js'
import { skippedField, warnOfSkipped } from '../output/skipped-disks.js'

/**
 * Runs `scrub status`: shows the scrub's schedule and progress, and when the last scrub finished.
 */
export const scrubStatus: CliCommand = async (context) => {
  const { client } = await context.running()
  return showStatus(context, await client.durability.scrubStatus({}, { signal: context.signal }))
}

/** Runs `scrub pause`: pauses the background scrub on this node. */
export const scrubPause: CliCommand = (context) => pause(context, true)
/** Runs `scrub resume`: resumes a paused background scrub. */
export const scrubResume: CliCommand = (context) => pause(context, false)

/**
 * Runs `scrub run`: scrubs all chunks on this node now. Exits with code 3 if any corrupt chunk
 * could not be repaired, or a disk was skipped.
 */
export const scrubRun: CliCommand = async (context) => {
  const { client } = await context.running()
  const { signal, progressHz } = context
  const events = client.durability.runScrub({ progressHz }, { signal })
  const { remaining, code } = await reportVerify(context, events)
  if (remaining > 0 && !context.json)
    context.note('the node will keep trying to repair the remaining chunks; see: dps-node status')
  return code
}

async function pause(context: CommandContext, paused: boolean): Promise<number> {
  const { client } = await context.running()
  return showStatus(
    context,
    await client.durability.pauseScrub({ paused }, { signal: context.signal }),
  )
}

function showStatus(context: CommandContext, status: ScrubStatus): number {
  const { state, periodMs, startedMs, done, checked, damaged, lastEndedMs, damagedDisks } = status
  const time = (ms: number) => new Date(ms).toISOString()
  if (context.json) {
    const lastEnded = lastEndedMs === undefined ? null : time(lastEndedMs)
    const progress = { started: time(startedMs), done, checked, damaged, lastEnded }
    const disks = damagedDisks.map(({ path, done, found }) => ({ path, done, found }))
    context.value({
      state,
      periodMs,
      ...progress,
      ...(disks.length > 0 && { damagedDisks: disks }),
      ...skippedField(status),
    })
    return warnOfSkipped(context, status)
  }
  const each =
    periodMs === 0
      ? 'manual only; start it with: dps-node scrub run'
      : `every ${formatDuration(periodMs)}`
  const row = (label: string, text: string) => context.line(`${label.padEnd(12)}${text}`)
  row(
    'Check',
    context.hint(state === 'paused' ? 'paused; resume it with: dps-node scrub resume' : each),
  )
  const found = damaged === 0 ? 'none damaged' : `${damaged} damaged`
  row('Progress', `${Math.floor(done * 100)} %, ${count(checked, 'chunk')} read, ${found}`)
  for (const { path, done, found } of damagedDisks)
    row('Disk', `${shown(path)}: ${Math.floor(done * 100)} % read, ${count(found, 'error')} so far`)
  row('Last check', lastEndedMs === undefined ? 'none yet' : localTime(lastEndedMs))
  return warnOfSkipped(context, status)
}
