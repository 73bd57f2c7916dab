/** The commands `scrub`: the regular check of all chunks on this node. */
import { formatDuration } from '../../config/index.js'
import type { ScrubStatusResponse } from '../../contract/index.js'
import type { CliCommand, Session } from '../api/session.js'
import { reportVerify } from '../content/content.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, localTime } from '../output/format.js'

export const scrubStatus: CliCommand = async (session) => {
  const { client } = await session.running()
  showStatus(session, await client.durability.scrubStatus({}, { signal: session.signal }))
}

export const scrubPause: CliCommand = (session) => pause(session, true)
export const scrubResume: CliCommand = (session) => pause(session, false)

export const scrubRun: CliCommand = async (session) => {
  const { client } = await session.running()
  const { signal, progressHz } = session
  const events = client.durability.runScrub({ progressHz }, { signal })
  const left = await reportVerify(session, events)
  if (left === 0) return 0
  if (!session.json) session.note('the node tries again to repair the others; see: dps-node status')
  return EXIT_PARTLY
}

async function pause(session: Session, paused: boolean): Promise<void> {
  const { client } = await session.running()
  showStatus(session, await client.durability.pauseScrub({ paused }, { signal: session.signal }))
}

function showStatus(session: Session, status: ScrubStatusResponse): void {
  const { state, periodMs, startedMs, done, checked, damaged, lastEndedMs } = status
  const time = (ms: number) => new Date(ms).toISOString()
  if (session.json) {
    const lastEnded = lastEndedMs === undefined ? null : time(lastEndedMs)
    session.value({ state, periodMs, started: time(startedMs), done, checked, damaged, lastEnded })
    return
  }
  const each = periodMs === 0 ? 'only by: dps-node scrub run' : `every ${formatDuration(periodMs)}`
  const row = (label: string, text: string) => session.line(`${label.padEnd(12)}${text}`)
  row(
    'Check',
    session.hint(state === 'paused' ? 'paused; continue with: dps-node scrub resume' : each),
  )
  const found = damaged === 0 ? 'none damaged' : `${damaged} damaged`
  row('Progress', `${Math.floor(done * 100)} %, ${count(checked, 'chunk')} read, ${found}`)
  row('Last check', lastEndedMs === undefined ? 'none yet' : localTime(lastEndedMs))
}
