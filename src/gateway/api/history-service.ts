/** API methods that list, create and verify history blocks. */

import type { HistoryService } from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import { cidOfBytes, formatCid, parseCid } from '../../content/index.js'
import type { ContentUse, SignedBlock } from '../../metadata/index.js'
import type { ArchiveControl, HistoryControl } from '../services.js'
import { type ServiceMethods, topFolder } from './methods.js'
import { versionFromWire } from './namespace-codec.js'
import { LISTING_SIZE } from './sizes.js'

/**
 * Maximum number of items per list in a purge response, which keeps it below the message size
 * limit.
 */
const LISTED_MAX = 10_000
/**
 * Zeroed block totals for callers limited to certain folders, because the real totals cover all
 * users' files.
 */
const NO_TOTALS = { files: 0, folders: 0, links: 0, sizeBytes: 0 }

/**
 * Implements the `HistoryService`: browsing, restoring, exporting, importing, purging and verifying
 * the history, and managing its retention.
 */
export function historyService(
  history: HistoryControl,
  archive: ArchiveControl,
): ServiceMethods<typeof HistoryService> {
  return {
    listBlocks: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      size: LISTING_SIZE,
      async *run({ before, limit }, { options, scope }) {
        const range = { ...(before > 0 && { before }), ...(limit > 0 && { limit }) }
        for await (const page of history.list({ ...range, ...options })) {
          yield {
            blocks: page.map((block) => ({
              ...blockToWire(block),
              ...((scope || block.isPartlyHidden) && NO_TOTALS),
            })),
          }
        }
      },
    },
    showBlock: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      async run(request, { options, scope }) {
        const block = await history.show(request.block, options)
        if (scope || block.isPartlyHidden) return { block: { ...blockToWire(block), ...NO_TOTALS } }
        return { block: blockToWire(block), note: block.note }
      },
    },
    diffBlocks: {
      verb: 'read',
      paths: topFolder,
      isScoped: true,
      size: LISTING_SIZE,
      async *run({ before, after }, { options, scope }) {
        for await (const changes of history.diff(before, after, { ...options, scope })) {
          yield { changes: changes.map((change) => ({ from: '', ...change })) }
        }
      },
    },
    restoreHistory: {
      verb: 'write',
      sources: ({ path, target }) => (target === '' ? [] : [path]),
      paths: ({ path, target }) => [target || path],
      audit: 'stepwise',
      run({ height, path, target, version, namesakes }, call) {
        const options = {
          ...versionFromWire(version),
          namesakes: namesakes || undefined,
          ...call.options,
        }
        const to = target === '' ? {} : { to: target }
        return history.restore(height, path, { ...to, ...options })
      },
    },
    seal: {
      verb: 'write',
      paths: topFolder,
      run: async (_, { options }) => ({ block: blockToWire(await history.seal(options)) }),
    },
    exportHistory: {
      verb: 'read',
      paths: topFolder,
      size: LISTING_SIZE,
      async *run(_, { options }) {
        for await (const lines of archive.export(options)) yield { lines }
      },
    },
    importHistory: {
      verb: 'local',
      paths: ({ target }) => [target],
      audit: 'stepwise',
      async run({ path, target, intoShared }, { options }) {
        const imported = await archive.import(path, target, { ...options, intoShared })
        return { ...imported, time: new Date(imported.timeMs).toISOString() }
      },
    },
    showHistoryKey: {
      // Browsers don't have the `local` verb, which keeps the key off any web page.
      verb: 'local',
      run: async (_, { options }) => (await archive.key(options)) ?? {},
    },
    createHistoryKey: { verb: 'local', run: (_, { options }) => archive.createKey(options) },
    addHistoryKey: {
      verb: 'local',
      run: ({ words }, { options }) => archive.addKey(words, options),
    },
    rebuild: {
      verb: 'local',
      async run({ path }, { options }) {
        const outcome = await archive.rebuild(path, options)
        return { ...outcome, time: new Date(outcome.timeMs).toISOString() }
      },
    },
    findInHistory: {
      verb: 'read',
      paths: topFolder,
      size: LISTING_SIZE,
      async run({ path, cid }, { options }) {
        const target = cid === '' ? { path } : { fileId: parseCid(cid).bytes }
        const found = await history.find(target, options)
        return {
          found: found.map(({ path, fileId, first, last }) => ({
            path,
            cid: formatCid(cidOfBytes(fileId)),
            firstHeight: first.height,
            firstTimeMs: first.timeMs,
            lastHeight: last.height,
            lastTimeMs: last.timeMs,
          })),
        }
      },
    },
    purge: {
      // Requires access to the whole drive, because it also destroys the versions that a file had
      // at other paths.
      verb: 'manage',
      paths: topFolder,
      audit: 'stepwise',
      async run({ path, cid, dryRun, planId }, { options }) {
        if ((path === '') === (cid === '')) {
          throw new DpsError('INVALID_ARGUMENT', 'specify either a path or a CID to purge')
        }
        const target = cid === '' ? { path } : { fileId: parseCid(cid).bytes }
        const request = { ...target, dryRun, ...(planId !== '' && { planId }) }
        const { items, others, dropped, ...purged } = await history.purge(request, options)
        return {
          items: items.slice(0, LISTED_MAX).map(purgeItemToWire),
          itemCount: items.length,
          fileCount: items.filter(({ kind }) => kind === 'file').length,
          sealedCount: items.filter(({ isSealed }) => isSealed).length,
          dropped: dropped.slice(0, LISTED_MAX),
          others: others.slice(0, LISTED_MAX).map(purgeItemToWire),
          planId: purged.planId,
        }
      },
    },
    checkSealedContents: {
      verb: 'read',
      paths: topFolder,
      size: LISTING_SIZE,
      run: (_, { options }) => history.contents(options),
    },
    showRetention: {
      verb: 'read',
      paths: topFolder,
      run: (_, { options }) => history.retention(options),
    },
    setRetention: {
      verb: 'manage',
      async run(request, { options }) {
        const { allMs, hourlyMs, dailyMs, weeklyMs, monthlyMs, lockMs } = request
        const given = { allMs, hourlyMs, dailyMs, weeklyMs, monthlyMs, lockMs }
        const { force, dryRun } = request
        return { endingStates: await history.setRetention(given, { force, dryRun, ...options }) }
      },
    },
    verifyHistory: {
      verb: 'manage',
      async *run(_, { options }) {
        for await (const event of history.verify(options)) {
          if (event.type === 'purged') {
            const cid = formatCid(cidOfBytes(event.fileId))
            yield { event: { case: 'purged', value: { ...event, cid } } }
          } else if (event.type === 'damaged') yield { event: { case: 'damaged', value: event } }
          else yield { event: { case: 'summary', value: event } }
        }
      },
    },
  }
}

function purgeItemToWire({ path, kind, fileId, sizeBytes, isSealed }: ContentUse) {
  return { path, kind, cid: formatCid(cidOfBytes(fileId)), sizeBytes, isSealed }
}

function blockToWire(block: SignedBlock) {
  const { height, hash, root, timeMs, files, folders, links, bytes, signers, voters } = block
  return {
    height,
    hash,
    root,
    time: new Date(timeMs).toISOString(),
    files,
    folders,
    links,
    sizeBytes: bytes,
    signers,
    voters: voters.length,
  }
}
