/** Defines the `cluster` subcommands. */

import { durationArgument, nodeKindOptions, removalOptions, wholeNumber, YES } from '../options.js'
import type { Build } from './build.js'

/**
 * Registers the `cluster` subcommands, which manage membership, leadership, recovery and the
 * certificate authority.
 */
export function addClusterCommands({ act, leaf, group }: Build): void {
  const cluster = group(
    'cluster',
    'join machines into a cluster that shares one drive, and manage its members',
    'cluster invite --uses 2',
  )
  const clusters = async () => await import('../cluster/cluster.js')
  act(
    leaf(
      cluster,
      'status',
      'show the members, the leader, and how up to date each member is; --verbose also shows the voters',
      'cluster status',
    ),
    async () => (await clusters()).clusterStatus,
  )
  act(
    leaf(
      cluster,
      'invite',
      'print a token that lets another machine join; it is shown only once',
      'cluster invite --ttl 10m --uses 2',
    )
      .option(
        '--ttl <duration>',
        'how long the token is valid (default: 1h)',
        durationArgument('--ttl'),
      )
      .option(
        '--uses <n>',
        'how many machines can join with the token (default: 1)',
        wholeNumber('--uses', 1, 1000),
      ),
    async () => (await clusters()).clusterInvite,
  )
  const invitation = group(
    'invitation',
    'list and revoke open invitations',
    'cluster invitation ls',
    cluster,
  )
  act(
    leaf(invitation, 'ls', 'list the open invitations', 'cluster invitation ls'),
    async () => (await clusters()).invitationList,
  )
  act(
    leaf(
      invitation,
      'rm <id>',
      'revoke an invitation; machines that already joined with it are not affected',
      'cluster invitation rm 3mJr7AoUXx2W',
    ),
    async () => (await clusters()).invitationRemove,
  )
  const join = leaf(
    cluster,
    'join <token>',
    'join a cluster with an invitation token ("-" reads it from stdin); local pins and chunks are kept',
    'cluster join dpsjoin1…',
  )
  act(
    nodeKindOptions(join)
      .option(
        '--import-under <path>',
        "import this machine's files into the given folder of the drive, without the trash and earlier versions",
      )
      .option(
        '--force',
        "join even if the users, links and devices of this machine's own drive are lost",
      ),
    async () => (await clusters()).clusterJoin,
  )
  act(
    leaf(
      cluster,
      'leave',
      'leave the cluster and run as a single node again; local pins and chunks are kept',
      'cluster leave',
    )
      .option(
        '--force',
        'leave even if this node has the only copy of some files, or the cluster has no leader',
      )
      .option('--yes', YES),
    async () => (await clusters()).clusterLeave,
  )
  act(
    leaf(cluster, 'promote <peer>', 'permanently make a member a voter', 'cluster promote nas'),
    async () => (await clusters()).clusterPromote,
  )
  act(
    leaf(
      cluster,
      'demote <peer>',
      'permanently make a member a learner, which receives all changes but does not vote',
      'cluster demote laptop',
    ),
    async () => (await clusters()).clusterDemote,
  )
  act(
    removalOptions(
      leaf(
        cluster,
        'remove <peer>',
        'remove a member immediately, without moving its files first; you normally want "node remove" instead',
        'cluster remove 12D3KooWJ7',
      ),
    )
      .option('--force', "don't ask for confirmation")
      .option('--yes', YES),
    async () => (await clusters()).clusterRemove,
  )
  act(
    leaf(
      cluster,
      'transfer <peer>',
      'transfer leadership to another voter',
      'cluster transfer nas',
    ),
    async () => (await clusters()).clusterTransfer,
  )
  act(
    leaf(
      cluster,
      'recover',
      `for scripts: continue from this node's data after permanently losing a majority of the voters; you normally want "recover" instead`,
      'cluster recover --force',
    ).option(
      '--force',
      'perform the recovery; without this option, only check and show what would happen',
    ),
    async () => (await clusters()).clusterRecover,
  )
  act(
    leaf(
      cluster,
      'restored',
      'for scripts: declare that the drive was restored from a disk image; you normally want "recover --restored" instead',
      'cluster restored',
    ),
    async () => (await import('../recover/single-steps.js')).clusterRestored,
  )
  const authority = group(
    'authority',
    "manage the certificate authority that signs the members' certificates",
    'cluster authority show',
    cluster,
  )
  const authorities = async () => await import('../cluster/authority.js')
  act(
    leaf(
      authority,
      'show',
      'print the name and fingerprint of the current authority and any previous ones',
      'cluster authority show',
    ),
    async () => (await authorities()).authorityShow,
  )
  act(
    leaf(
      authority,
      'replace',
      'create a new authority; the nodes get new certificates without a restart',
      'cluster authority replace',
    ).option('--force', "don't ask for confirmation"),
    async () => (await authorities()).authorityReplace,
  )
}
