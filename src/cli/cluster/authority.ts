/** The `cluster authority` commands, which show and replace the cluster's certificate authority. */

import type { Authorities } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { shown } from '../output/format.js'
import { isConfirmed, isInteractive } from '../questions.js'

/**
 * Runs `cluster authority show`: prints the names and fingerprints of the current and former
 * certificate authorities.
 */
export const authorityShow: CliCommand = async (context) => {
  const { client } = await context.running()
  const answer = await client.cluster.showAuthority({}, { signal: context.signal })
  printAuthorities(context, answer)
  if (answer.current === undefined) {
    context.note(
      'the cluster has no certificate authority yet; one is created when a node first serves other machines',
    )
  }
}

/**
 * Runs `cluster authority replace`: creates a new certificate authority. On a terminal, it asks for
 * confirmation unless `--force` is given.
 */
export const authorityReplace: CliCommand = async (context, _, options) => {
  const { client } = await context.running()
  const question = 'every device will have to trust the new certificate authority\ncontinue?'
  if (options.force !== true && isInteractive(context) && !(await isConfirmed(context, question))) {
    throw new DpsError('FAILED_PRECONDITION', 'nothing was changed')
  }
  printAuthorities(context, await client.cluster.replaceAuthority({}, { signal: context.signal }))
  context.note(
    'on each device, remove the old certificate authority and trust the new one, which every node serves at /ca.crt; then update DPS_CA',
  )
}

/** Prints the current and former certificate authorities, newest first. */
export function printAuthorities(context: CommandContext, { current, former }: Authorities): void {
  for (const authority of [...(current ? [current] : []), ...former.toReversed()]) {
    const { name, fingerprint } = authority
    const state = authority === current ? 'current' : 'former'
    if (context.json) context.value({ state, name, fingerprint })
    else context.line(`${state} authority "${shown(name)}", SHA-256 ${shown(fingerprint)}`)
  }
}
