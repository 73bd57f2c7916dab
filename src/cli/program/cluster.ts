/** Defines the `cluster` subcommands. */

import { durationArgument, nodeKindOptions, removalOptions, wholeNumber } from '../options.js'
import type { Build } from './build.js'

/**
 * Registers the `cluster` subcommands, which manage membership, leadership, recovery and the
 * certificate authority.
 */
export function addClusterCommands({ act, leaf, group }: Build): void {
  const cluster = group(
    'cluster',
    'join nodes to a cluster, which shares one tree of paths, and manage its members',
    'cluster invite --uses 2',
  )
  const clusters = async () => await import('../cluster/cluster.js')
  act(
    leaf(
      cluster,
      'status',
      'show the members, who leads, and how far each one is; with --verbose also who votes',
      'cluster status',
    ),
    async () => (await clusters()).clusterStatus,
  )
  act(
    leaf(
      cluster,
      'invite',
      'print a token that lets another node join; it is shown only once',
      'cluster invite --ttl 10m --uses 2',
    )
      .option(
        '--ttl <duration>',
        'how long the token is valid (default: 1h)',
        durationArgument('--ttl'),
      )
      .option(
        '--uses <n>',
        'how many nodes may join with it (default: 1)',
        wholeNumber('--uses', 1, 1000),
      ),
    async () => (await clusters()).clusterInvite,
  )
  const invitation = group(
    'invitation',
    'the invitations with which nodes can still join',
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
      'end an invitation; nodes that have joined with it stay',
      'cluster invitation rm 3mJr7AoUXx2W',
    ),
    async () => (await clusters()).invitationRemove,
  )
  const join = leaf(
    cluster,
    'join <token>',
    'join a cluster with its token ("-" reads it from stdin); pins and chunks stay',
    'cluster join dpsjoin1…',
  )
  act(
    nodeKindOptions(join).option(
      '--import-under <path>',
      "import this node's files into this folder of the cluster, without trash and earlier versions",
    ),
    async () => (await clusters()).clusterJoin,
  )
  act(
    leaf(
      cluster,
      'leave',
      'leave the cluster; the node is a cluster of one again and keeps pins and chunks',
      'cluster leave',
    ).option(
      '--force',
      'leave even if the only copies of files are here, or the cluster has no leader',
    ),
    async () => (await clusters()).clusterLeave,
  )
  act(
    leaf(cluster, 'promote <peer>', 'make a member a voter permanently', 'cluster promote nas'),
    async () => (await clusters()).clusterPromote,
  )
  act(
    leaf(
      cluster,
      'demote <peer>',
      'make a member a learner permanently: it gets all changes, but does not vote',
      'cluster demote laptop',
    ),
    async () => (await clusters()).clusterDemote,
  )
  act(
    removalOptions(
      leaf(
        cluster,
        'remove <peer>',
        'remove a member at once, without moving its files first; the usual way is "node remove"',
        'cluster remove 12D3KooWJ7',
      ),
    ).option('--force', 'do not ask'),
    async () => (await clusters()).clusterRemove,
  )
  act(
    leaf(cluster, 'transfer <peer>', 'make a voter the leader', 'cluster transfer nas'),
    async () => (await clusters()).clusterTransfer,
  )
  act(
    leaf(
      cluster,
      'recover',
      'continue with the data of this node after a majority was lost for good',
      'cluster recover --force',
    ).option('--force', 'recover; without this option, only check and show what would happen'),
    async () => (await clusters()).clusterRecover,
  )
  act(
    leaf(
      cluster,
      'restored',
      'say that the drive was restored from a disk image, so that clients keep their newer files',
      'cluster restored',
    ),
    async () => (await clusters()).clusterRestored,
  )
  const authority = group(
    'authority',
    'the certificate authority that signs the certificates of the members',
    'cluster authority show',
    cluster,
  )
  const authorities = async () => await import('../cluster/authority.js')
  act(
    leaf(
      authority,
      'show',
      'print the name and the fingerprint of the authority, and of former ones',
      'cluster authority show',
    ),
    async () => (await authorities()).authorityShow,
  )
  act(
    leaf(
      authority,
      'replace',
      'create a new authority; the nodes get new certificates while they run',
      'cluster authority replace',
    ).option('--force', 'do not ask'),
    async () => (await authorities()).authorityReplace,
  )
}
