/** The command `relay web`, and the part of `relay add` that `--web` adds. */
import type { WebRequest } from '../../api-protocol/index.js'
import { parseWebName } from '../../parsing/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { EXIT_PARTIAL, usageError } from '../output/errors.js'
import { shown } from '../output/format.js'
import { webJson } from '../output/relays.js'
import { confirming, listed } from './consent.js'

/** Runs `relay web`: says what becomes reachable, asks, and sets the drive's web address. */
export const relayWeb: CliCommand = async (context, [given], options) => {
  const { signal } = context
  const request = isOff(given) ? undefined : webRequestOf(given, options)
  const { client } = await context.running()
  if (request === undefined) {
    await client.cluster.setWebAddress({}, { signal })
    if (context.json) context.value({ event: 'web', url: null })
    else context.line('browsers can no longer reach the drive through a relay')
    return 0
  }
  await client.cluster.setWebAddress({ ...request, dryRun: true }, { signal })
  const confirm = confirming(context, options, 'the web address was not set')
  await confirm(await webExposure(context, request))
  return await setWebAddress(context, request)
}

/** Checks whether an argument stands for no name. */
export function isOff(given: unknown): boolean {
  return given === 'off' || given === 'none'
}

/** Parses a DNS name on the command line, and throws a usage error if it is not one. */
export function webNameOf(given: unknown): string {
  const name = parseWebName(String(given))
  if (name !== undefined) return name
  throw usageError(
    `invalid web address: ${JSON.stringify(given)}`,
    'accepted: a DNS name without a port or path, like drive.example.org',
  )
}

/** Validates a name and the options that go with it. */
export function webRequestOf(
  given: unknown,
  { login, acme = '' }: { login?: unknown; acme?: unknown },
): WebRequest {
  const acmeUrl = String(acme)
  if (acmeUrl !== '' && URL.parse(acmeUrl)?.protocol !== 'https:') {
    throw usageError(
      `invalid value for --acme: ${JSON.stringify(acmeUrl)}`,
      'accepted: the https:// URL of an ACME directory',
    )
  }
  return { name: webNameOf(given), allowsLogin: login === true, acmeUrl }
}

/** Describes what browsers will reach, whom they must trust, and what the user agrees to. */
export async function webExposure(context: CommandContext, request: WebRequest): Promise<string[]> {
  const { name, allowsLogin, acmeUrl } = request
  const { signal } = context
  const { client } = await context.running()
  const { tokens } = await client.access.listTokens({}, { signal })
  const { web, publicBuckets } = await client.node.status({}, { signal })
  const links = await listed(
    tokens.filter(({ share }) => share !== ''),
    ({ id, paths, share }) =>
      `${shown(paths[0] ?? '')} (${share === 'drop' ? 'upload' : 'share'} link ${id})`,
    'share',
  )
  const buckets = publicBuckets.map(({ path }) => `  ${shown(path)} (public bucket)`)
  const authority = acmeUrl
    ? new URL(acmeUrl).host
    : "Let's Encrypt (https://letsencrypt.org/repository/)"
  return [
    links.length === 0
      ? `At https://${name}, anyone who has a share link can open it. There are none now.`
      : `At https://${name}, anyone who has the link can open these, and whatever you share later:`,
    ...links.map((link) => `  ${link}`),
    ...(allowsLogin
      ? [
          `Anyone on the internet can also try to log in there, including over S3 and WebDAV, and read what is public or published${buckets.length > 0 ? ', such as:' : '.'}`,
          ...buckets,
        ]
      : []),
    ...(web?.allowsLogin && !allowsLogin ? ['The login, S3 and WebDAV are closed there.'] : []),
    ...(web && web.url !== `https://${name}` ? [`Links to ${web.url} stop working.`] : []),
    `warning: unlike devices, browsers must trust the relay's operator, who could get a certificate for ${name} and then read what they send and receive${allowsLogin ? ', including passwords' : ''}`,
    `You agree to the terms of ${authority}, which issues the certificate. The name appears in public certificate logs.`,
  ]
}

/** Sets the web address, reports whether it works, and returns the exit code. */
export async function setWebAddress(context: CommandContext, request: WebRequest): Promise<number> {
  const { client } = await context.running()
  const { web } = await client.cluster.setWebAddress(request, { signal: context.signal })
  if (web === undefined) return EXIT_PARTIAL
  const what = web.allowsLogin ? 'the drive and its share links' : 'share links'
  if (context.json) context.value({ event: 'web', ...webJson(web) })
  else if (web.isServing)
    context.line(
      `browsers can now open ${what} at ${web.url}, through ${shown(web.relays.join(' and '))}`,
    )
  else context.line(`new links use ${web.url}, which doesn't work yet`)
  if (web.isServing && web.problem === '') return 0
  const problem = shown(web.problem) || 'the certificate has not arrived yet'
  context.noteAsIs(`warning: ${problem}`)
  context.note(`hint: ${web.hint || 'the node keeps trying; check with: dps-node relay ls'}`)
  return EXIT_PARTIAL
}
