/**
 * The main view of the drive: the sidebar, the file list, the details pane and the transfer panel.
 */
import {
  lazy,
  type MouseEvent,
  Suspense,
  useCallback,
  useEffect,
  useMemo,
  useRef,
  useState,
} from 'react'
import { type Entry, isPresent, joinPath, parentOf } from '../api/drive'
import { Account } from '../pages/account'
import { Links } from '../pages/links'
import { OwnerAccountNote } from '../pages/owner-account'
import { QuestionNotes } from '../pages/questions'
import { Trash } from '../pages/trash'
import { isMedia } from '../preview/kinds'
import { Viewer } from '../preview/viewer'
import { leaving, nameOf, newFolder, remove, rename } from '../state/actions'
import { paste, take } from '../state/clipboard'
import { useCollection } from '../state/collections'
import { download } from '../state/download'
import { folderStore, readFolder } from '../state/folders'
import { filesOf, withCompanions } from '../state/items'
import { sharedItem } from '../state/links'
import { mayChange, person } from '../state/person'
import { historyOf, openFolder, type Page, page, pathWithAncestors, place } from '../state/place'
import { useFollowPublic } from '../state/public'
import { duplicate, relocateWithPicker } from '../state/relocate'
import { useFollowSharing } from '../state/sharing'
import { useFollowStars } from '../state/stars'
import { PersistentStore, useStore } from '../state/store'
import { system } from '../state/system'
import { useTimeline } from '../state/use-timeline'
import { useBackCloses } from '../ui/back'
import { Icon } from '../ui/icons'
import { useMedia } from '../ui/use-media'
import { Buckets } from './buckets'
import { commandsOf } from './commands'
import { ConnectionNote } from './connection-note'
import { ContextMenu, type MenuPlace } from './context-menu'
import { askingAboutCopies } from './copy-commands'
import { Crumbs } from './crumbs'
import { arePhotos, sortByDay } from './days'
import { Details } from './details'
import { Dock } from './dock'
import { DraftNotes, Editing } from './editing'
import { Empty } from './empty'
import { FileArea } from './file-area'
import { FileList, focusEntry } from './file-list'
import { KeyHelp } from './key-help'
import { LinkBox } from './link-box'
import { OwnFolders } from './own-folders'
import { Prompts } from './prompts'
import { QuotaLine } from './quota-line'
import { RenamingContext } from './row'
import { Search, SearchScope } from './search'
import { SelectionBar } from './selection-bar'
import { ShareBox } from './share-box'
import { Side } from './side'
import { ListHeader, type Sorting, sortEntries } from './sorting'
import { ToastRegion } from './toast-region'
import { mayBeSeveralShots, useCaptureTimes } from './use-capture-times'
import { useKeys } from './use-keys'
import { useSearch } from './use-search'
import { type View, ViewSwitch } from './view-switch'

const Conflicts = lazy(() => import('../pages/conflicts'))
const Devices = lazy(() => import('../pages/devices'))
const History = lazy(() => import('../pages/history'))

const NOTHING: ReadonlySet<string> = new Set()
const WITHOUT_FILES: readonly Page[] = [
  'trash',
  'history',
  'links',
  'account',
  'devices',
  'conflicts',
]
const TITLES: Partial<Record<Page, string>> = {
  recent: 'Recent',
  starred: 'Starred',
}

/** Whether the details pane is open beside the list in wide windows. Persists across reloads. */
const wideDetails = new PersistentStore('details', true)
const view = new PersistentStore<View>('view', 'list')

/**
 * Renders the drive's main view, and owns the selection, sort order, search text and open dialogs.
 */
export function Drive() {
  const folder = useStore(place)
  const shown = useStore(page)
  const inFolder = useStore(folderStore(folder))
  const collection = useCollection(shown)
  const listing = collection ?? inFolder
  const hidden = useStore(leaving)
  const [sorting, setSorting] = useState<Sorting>({ by: 'name', isDescending: false })
  const [selected, setSelected] = useState(NOTHING)
  const [renamed, setRenamed] = useState<string>()
  const [menu, setMenu] = useState<MenuPlace>()
  const [viewed, setViewed] = useState<Entry>()
  const [wanted, setWanted] = useState('')
  const [isSearchLimited, setSearchLimited] = useState(false)
  if (isSearchLimited && wanted === '') setSearchLimited(false)
  const [hasHelp, setHelp] = useState(false)
  const wantedView = useStore(view)
  const isGrid = wantedView !== 'list'
  const last = useRef<string>(undefined)
  const [hasFocus, setFocus] = useState(false)
  const isWide = useMedia('(min-width: 1181px)')
  const isWideOpen = useStore(wideDetails)
  const [isSheetOpen, setSheetOpen] = useState(false)
  const who = useStore(person)
  useFollowPublic(shown)
  useFollowSharing(shown)
  useFollowStars(shown)
  const hasFiles = !WITHOUT_FILES.includes(shown)
  const isFolder = collection === undefined
  const { members = [] } = useStore(system)?.cluster ?? {}
  // On a single node every file has one copy, so show that column only if a file is in cold
  // storage.
  const hasCopies =
    isFolder && (members.length > 1 || listing.entries.some(({ placement }) => placement?.vault))
  const hasDetails = hasFiles && (isWide ? isWideOpen : isSheetOpen)
  const toggleDetails = () =>
    isWide ? wideDetails.set(!isWideOpen) : setSheetOpen((isOpen) => !isOpen)
  useBackCloses(hasDetails && !isWide, () => setSheetOpen(false))

  useEffect(() => {
    // After navigating up, select the folder that the user came from.
    const [, ...above] = pathWithAncestors(last.current ?? '/')
    const before = above.find((path) => parentOf(path) === folder)
    setSelected(before === undefined ? NOTHING : new Set([before]))
    setFocus(last.current !== undefined)
    last.current = folder
    setRenamed(undefined)
    setMenu(undefined)
    setWanted('')
    document.title = nameOf(folder)
    void readFolder(folder)
  }, [folder])

  // Clears the selection and the search when the page changes.
  // biome-ignore lint/correctness/useExhaustiveDependencies: see above
  useEffect(() => {
    setSelected(NOTHING)
    setWanted('')
  }, [shown])

  const searched = isFolder && isSearchLimited ? folder : '/'
  const search = useSearch(searched, listing.entries, wanted)
  const { found, error: searchError } = search
  const hasTimeline = isFolder && wanted === ''
  const isTimeline = hasTimeline && wantedView === 'timeline'
  const timeline = useTimeline(isTimeline && hasFiles ? { folder } : undefined, inFolder.entries)
  const error = listing.error ?? searchError ?? timeline.error
  // Other lists than a whole folder may omit companions, which an action would then leave behind.
  const isGrouped = isGrid && hasTimeline
  const items = useMemo(() => (isGrouped ? withCompanions(found) : found), [isGrouped, found])
  const isByDay = useMemo(
    () => isTimeline || (isGrid && arePhotos(items)),
    [isTimeline, isGrid, items],
  )
  const isInOrder = shown === 'recent' && wanted === ''
  const needsTimes = useMemo(() => isByDay || items.some(mayBeSeveralShots), [isByDay, items])
  const dated = useCaptureTimes(items, {
    folder: hasTimeline ? folder : undefined,
    isComplete: listing.isComplete,
    isWanted: needsTimes && !isInOrder && !isTimeline,
  })
  const datedFiles = useMemo(() => filesOf(dated).length, [dated])
  const isListed = listing.isComplete && !search.isSearching && datedFiles === found.length
  const unsorted = isTimeline ? timeline.entries : dated
  const entries = useMemo(() => {
    const sort = () => (isByDay ? sortByDay(unsorted) : sortEntries(unsorted, sorting))
    return (isInOrder ? unsorted : sort()).filter(({ path }) => !hidden.has(path))
  }, [unsorted, sorting, hidden, isByDay, isInOrder])
  const chosen = useMemo(
    () => entries.filter(({ path }) => selected.has(path)),
    [entries, selected],
  )

  const open = (entry: Entry | undefined) => {
    if (entry?.kind !== 'directory') return setViewed(entry)
    // A search can find the open folder itself.
    setWanted('')
    openFolder(entry.path)
  }
  const addFolder = async () => {
    const path = await newFolder(folder)
    if (path === undefined) return
    if (isTimeline) view.set('grid')
    setSelected(new Set([path]))
    setRenamed(path)
  }
  const openMenu = (event: MouseEvent, path?: string) => {
    event.preventDefault()
    if (path === undefined) setSelected(NOTHING)
    else if (!selected.has(path)) setSelected(new Set([path]))
    setMenu({ x: event.clientX, y: event.clientY })
  }
  const title = TITLES[shown] ?? nameOf(folder)
  const fileCommands = commandsOf(who, folder, {
    open,
    download,
    share: (entry) => sharedItem.set(entry),
    rename: ({ path }) => setRenamed(path),
    chooseFolder: (verb, taken) => void relocateWithPicker({ verb, items: filesOf(taken) }),
    cut: (taken) => take(filesOf(taken), { isCut: true }),
    copy: (taken) => take(filesOf(taken), { isCut: false }),
    paste: () => paste(folder),
    newFolder: () => void addFolder(),
    duplicate: (copied) => void duplicate(filesOf(copied)),
    details: toggleDetails,
    remove: (removed) => {
      setSelected(NOTHING)
      remove(filesOf(removed).map(({ path }) => path))
    },
  })
  const commands = askingAboutCopies(fileCommands)
  useKeys({
    commands,
    chosen,
    isOff: !hasFiles || renamed !== undefined,
    onPreview: setViewed,
    onHelp: () => setHelp(true),
  })

  // In the view by day, the viewer steps from photo to photo and skips other files.
  const isNextTo = (current: Entry) => (entry: Entry) =>
    entry.kind === 'file' && (!isByDay || isMedia(entry) === isMedia(current))

  const endRename = useCallback((entry: Entry, name: string | undefined) => {
    setRenamed(undefined)
    const path = name ? joinPath(parentOf(entry.path), name) : entry.path
    if (name) void rename(entry, name)
    setSelected(new Set([path]))
    focusEntry(path)
  }, [])
  const renaming = useMemo(() => ({ path: renamed, end: endRename }), [renamed, endRename])

  return (
    <div className={hasDetails ? 'app with-pane' : 'app'}>
      <Side folder={folder} onNewFolder={addFolder} />
      {!hasFiles ? (
        <main className="sheet">
          <ConnectionNote />
          <QuestionNotes />
          {shown === 'trash' && <Trash />}
          {shown === 'links' && <Links />}
          {shown === 'account' && <Account />}
          <Suspense fallback={null}>
            {shown === 'conflicts' && <Conflicts />}
            {shown === 'devices' && <Devices />}
            {shown === 'history' && <History key={folder} folder={folder} onOpen={setViewed} />}
          </Suspense>
          <ToastRegion />
          <Dock />
        </main>
      ) : (
        <main className={hasCopies ? 'sheet with-copies' : 'sheet'}>
          <header className="top">
            {isFolder ? (
              <Crumbs folder={folder} />
            ) : (
              <div className="crumbs">
                <h1>{title}</h1>
              </div>
            )}
            <Search text={wanted} onChange={setWanted} />
            {isFolder && (
              <a
                className="btn hide-phone"
                href={historyOf(folder)}
                title="View this folder’s history"
              >
                <Icon name="history" small />
                <span className="label">Now</span>
              </a>
            )}
            <ViewSwitch
              current={isGrid && !isTimeline ? 'grid' : wantedView}
              hasTimeline={hasTimeline}
              onChange={(next) => view.set(next)}
            />
            <button
              type="button"
              className="btn icon"
              aria-label="Details"
              aria-pressed={hasDetails}
              onClick={toggleDetails}
            >
              <Icon name="pane" />
            </button>
          </header>
          {wanted.trim() !== '' && (
            <SearchScope
              folder={isFolder ? folder : '/'}
              isLimited={isSearchLimited}
              result={search}
              onChange={setSearchLimited}
            />
          )}
          <ConnectionNote />
          <OwnerAccountNote />
          <DraftNotes />
          <QuestionNotes />
          {isFolder && !mayChange(who, folder) && <OwnFolders folder={folder} />}
          <Buckets buckets={listing.buckets ?? []} />
          <QuotaLine folder={folder} entries={entries} />
          <SelectionBar
            folder={folder}
            entries={entries}
            timeline={isTimeline ? timeline : undefined}
            chosen={chosen}
            commands={commands}
            onMore={({ clientX, clientY }) => setMenu({ x: clientX, y: clientY })}
            onClear={() => setSelected(NOTHING)}
          />
          {!isGrid && shown !== 'recent' && entries.length > 0 && (
            <ListHeader sorting={sorting} onSort={setSorting} />
          )}
          <FileArea folder={folder} selected={selected} onSelect={setSelected} onMenu={openMenu}>
            <RenamingContext value={renaming}>
              <FileList
                key={`${wantedView} ${shown} ${folder} ${timeline.year}`}
                isByDay={isByDay}
                isGrid={isGrid}
                renamed={renamed}
                hasFocus={hasFocus}
                label={title}
                entries={entries}
                selected={selected}
                onSelect={setSelected}
                onOpen={(path) => open(entries.find((entry) => entry.path === path))}
                onMenu={openMenu}
                onNearEnd={timeline.more}
              />
            </RenamingContext>
            {(isListed || error !== undefined) &&
              entries.length === 0 &&
              (!isTimeline || error !== undefined || found.length === 0) && (
                <Empty
                  page={shown}
                  folder={folder}
                  wanted={wanted}
                  error={error}
                  onWiden={searched === '/' ? undefined : () => setSearchLimited(false)}
                />
              )}
          </FileArea>
          <ToastRegion />
          <Dock />
        </main>
      )}
      {hasDetails && (
        <Details
          title={title}
          entries={isTimeline ? found : entries}
          isKnown={isListed && error === undefined}
          isSearch={wanted.trim() !== ''}
          chosen={chosen}
          onOpen={open}
          onDownload={download}
          onClose={toggleDetails}
        />
      )}
      <ContextMenu
        place={menu}
        commands={commands}
        chosen={chosen}
        onClose={() => setMenu(undefined)}
      />
      <ShareBox />
      <LinkBox />
      <Prompts />
      <Editing />
      <KeyHelp commands={commands} isOpen={hasHelp} onClose={() => setHelp(false)} />
      <Viewer
        entry={viewed}
        files={viewed && isPresent(viewed) ? entries.filter(isNextTo(viewed)) : []}
        onNearEnd={timeline.more}
        onShow={setViewed}
        commands={commands}
      />
    </div>
  )
}
