/** Deliberate bugs in the code of vaults. `npm run test:bugs` shows that each one is found. */
import { type Mutation, patch } from '../bugs/bug.js'

export const VAULTS_BUGS: readonly Mutation[] = [
  {
    name: 'a refused download counts as a missing object',
    patches: patch(
      'vault/stores/s3-store.ts',
      "if (isGone(cause)) return new DpsError('DATA_LOSS'",
      "if (answer.$metadata?.httpStatusCode < 500) return new DpsError('DATA_LOSS'",
    ),
  },
  {
    name: 'an acknowledged write counts as stored',
    patches: [
      ...patch('vault/repository/objects.ts', 'if (sent?.equals(end)) return', 'return'),
      ...patch('vault/tasks/backup.ts', 'await turn.repository.snapshot(name, turn.options)', ''),
    ],
  },
  {
    name: 'an object that a listing leaves out counts as gone',
    patches: patch(
      'vault/repository/objects.ts',
      'if (version === undefined) continue',
      'continue',
    ),
  },
  {
    name: 'a prune ignores the cold files of other clusters',
    patches: patch('vault/tasks/holds.ts', 'of list ?? []) heldIds', 'of []) heldIds'),
  },
  {
    name: 'a prune drops the last snapshot of another cluster',
    patches: patch('vault/tasks/prune-survey.ts', 'await historyEnds(turn, snapshots)', '[]'),
  },
  {
    name: 'a prune keeps only the cold files that a snapshot has',
    patches: patch('vault/tasks/survey.ts', 'await survey.#coldFiles()', ''),
  },
  {
    name: 'a prune keeps only those cold contents that have a name',
    patches: patch(
      'vault/tasks/catalog.ts',
      'if (content.vault === vault) yield',
      "if (content.vault === vault && !content.policies[0].policy.startsWith('segment:')) yield",
    ),
  },
  {
    name: 'local copies are released without reading the file back',
    patches: patch('vault/tasks/cool.ts', 'await readAllBack(turn, files, skipped)', 'new Set()'),
  },
  {
    name: 'a new object gets a shorter lock than the vault promises',
    patches: patch(
      'vault/plan/lock-times.ts',
      '? state.lockedUntilMs :',
      '? nowMs + settings.lockMs :',
    ),
  },
  {
    name: 'the locks of the keys are not renewed',
    patches: patch(
      'vault/tasks/locks.ts',
      'VAULT_FOLDERS.flatMap(',
      "VAULT_FOLDERS.filter((each) => each !== 'keys').flatMap(",
    ),
  },
  {
    name: 'a file that has moved to the second vault is recorded as cold in the first one',
    patches: patch(
      'metadata/vaults/commands.ts',
      'markCold(tx, fileId, name)',
      'markCold(tx, fileId, listVaults(tx.view)[0]!.name)',
    ),
  },
]
