/** Defines the `relay` subcommands. */
import { durationArgument, SettingOption, sizeArgument } from '../options.js'
import type { Build } from './build.js'

/** Registers the `relay` subcommands, for the machines at home and for the relay itself. */
export function addRelayCommands({ act, leaf, group }: Build): void {
  const relay = group(
    'relay',
    'reach the drive from other networks, through a machine that cannot read its files',
    'relay add dpsrelay1…',
  )
  const add = (usage: string, doc: string, example: string) =>
    leaf(relay, usage, doc, `relay ${example}`)
  const home = async () => await import('../relay/home.js')
  const operator = async () => await import('../relay/operator.js')
  const withWebOptions = (command: ReturnType<typeof add>) =>
    command
      .option(
        '--login',
        'also serve the login, S3 and WebDAV to browsers, and not only share links',
      )
      .option('--acme <url>', "the certificate authority's ACME directory (default: Let's Encrypt)")
      .option('--yes', "don't ask for confirmation")
  act(
    withWebOptions(
      add(
        'add <code>',
        'let devices, members and holders of tickets connect through a relay; "-" reads the code from stdin',
        'add dpsrelay1…',
      ).option('--web <name>', 'also let browsers open share links at this DNS name'),
    ),
    async () => (await home()).relayAdd,
  )
  act(
    withWebOptions(
      add(
        'web <name>',
        'let browsers open share links at a DNS name of the relay; "off" stops that',
        'web drive.example.org',
      ),
    ),
    async () => (await import('../relay/web.js')).relayWeb,
  )
  act(
    add('ls', 'list the relays in use, and the households that this machine relays for', 'ls'),
    async () => (await home()).relayList,
  )
  act(
    add('rm <relay>', 'stop using a relay', 'rm relay.example.org'),
    async () => (await home()).relayRemove,
  )
  act(
    add('serve', 'run a relay without a drive, until Ctrl-C', 'serve').addOption(
      new SettingOption(
        '--listen <multiaddr>',
        'network.listen',
        'listen on this address; may be repeated',
      ),
    ),
    async () => (await operator()).relayServe,
  )
  act(
    add(
      'invite [name]',
      'print a code that lets one household use this machine as its relay',
      'invite anna --address relay.example.org',
    )
      .option(
        '--address <host[:port]>',
        'where this machine is reached from the internet (default: its public address)',
      )
      .option(
        '--limit <size>',
        "the household's traffic per second, or 0 for no limit (default: 12MiB)",
        sizeArgument('--limit'),
      )
      .option(
        '--ttl <duration>',
        'how long the code is valid (default: 7d)',
        durationArgument('--ttl'),
      )
      .option('--web <name>', 'allow the household to serve browsers at this DNS name'),
    async () => (await operator()).relayInvite,
  )
  act(
    add(
      'allow <household> <name>',
      'allow a household to serve browsers at one DNS name; "off" withdraws that',
      'allow anna drive.example.org',
    ),
    async () => (await operator()).relayAllow,
  )
  act(
    add('revoke <name>', 'stop relaying for a household, or cancel its code', 'revoke anna'),
    async () => (await operator()).relayRevoke,
  )
}
