/**
 * The agent string that a node sends in libp2p's identify protocol. For members and friends, it
 * contains the program's version and the node's name. Strangers get neither.
 */
import { FORMAT } from '../../base/index.js'

/** The agent string for strangers. The format is no secret, because protocol ids contain it. */
export const PUBLIC_AGENT = `dps-node/format-${FORMAT}`

const NAME_TOKEN = ' name/'
const NAME_CHARS_MAX = 64

/**
 * Builds the agent string for members and friends, for example
 * `dps-node/0.5.0 node/20.20.2 name/alice`. The name is percent-encoded.
 */
export function agentOf(version: string, name: string | undefined): string {
  const agent = `dps-node/${version} node/${process.versions.node}`
  return name === undefined || name === '' ? agent : agent + NAME_TOKEN + encodeURIComponent(name)
}

/**
 * Extracts the dps-node version from an agent string. Returns `undefined` for other programs, and
 * text that is not a version for {@link PUBLIC_AGENT}.
 */
export function versionOfAgent(agent = ''): string | undefined {
  return /^dps-node\/(\S+)/.exec(agent)?.[1]
}

/**
 * Extracts the node name from an agent string and sanitizes it for display. Returns `undefined` if
 * there is no name.
 */
export function nameOfAgent(agent: string | undefined): string | undefined {
  if (agent === undefined || !agent.startsWith('dps-node/')) return undefined
  const at = agent.indexOf(NAME_TOKEN)
  if (at < 0) return undefined
  try {
    const name = decodeURIComponent(agent.slice(at + NAME_TOKEN.length).split(' ')[0] ?? '')
    // Remove control characters, because this text comes from another node and may be shown in a
    // terminal.
    const shown = name.replace(/\p{C}/gu, '').slice(0, NAME_CHARS_MAX)
    return shown === '' ? undefined : shown
  } catch {
    return undefined
  }
}
