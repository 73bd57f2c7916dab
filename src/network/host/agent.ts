/**
 * The agent string that a node sends in libp2p's identify: program, version and the node's name.
 */

const NAME_TOKEN = ' name/'
const NAME_CHARS_MAX = 64

/** `dps-node/0.2.0 node/20.20.2 name/alice`; the name is percent-encoded. */
export function agentOf(version: string, name: string | undefined): string {
  const agent = `dps-node/${version} node/${process.versions.node}`
  return name === undefined || name === '' ? agent : agent + NAME_TOKEN + encodeURIComponent(name)
}

/** Returns the name in an agent string, safe to print, or `undefined` if there is none. */
export function nameOfAgent(agent: string | undefined): string | undefined {
  if (agent === undefined || !agent.startsWith('dps-node/')) return undefined
  const at = agent.indexOf(NAME_TOKEN)
  if (at < 0) return undefined
  try {
    const name = decodeURIComponent(agent.slice(at + NAME_TOKEN.length).split(' ')[0] ?? '')
    // Another node chose this text and a terminal may show it, so control characters are removed.
    const shown = name.replace(/\p{C}/gu, '').slice(0, NAME_CHARS_MAX)
    return shown === '' ? undefined : shown
  } catch {
    return undefined
  }
}
