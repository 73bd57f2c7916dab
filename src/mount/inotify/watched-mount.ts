/** Implements `mount --inotify`. See docs/internals/clients.md#events-for-inotify. */
import type { FileSystem } from '../file-system.js'
import type { FuseRequest } from '../protocol/request.js'
import type { Tree } from '../tree.js'
import { InotifyActor } from './actor.js'
import { ChangeAnnouncer } from './announcer.js'

/** Wraps a file system, so that inotify watchers also learn of the changes that others make. */
export class WatchedMount {
  readonly #system: Pick<FileSystem, 'answer'>
  readonly #actor: InotifyActor
  #announcer: ChangeAnnouncer | undefined

  /** @param folder the mount point, without symlinks */
  constructor(folder: string, system: Pick<FileSystem, 'answer'>) {
    this.#system = system
    this.#actor = new InotifyActor(folder, system)
  }

  /** Returns the receiver for the change feed of `tree`. */
  announce(tree: Tree, onFailure: (error: unknown) => void): ChangeAnnouncer {
    this.#announcer = new ChangeAnnouncer(tree, this.#actor, onFailure)
    return this.#announcer
  }

  /** Handles a request. Every request of the mount must come through here. */
  answer(request: FuseRequest): ReturnType<FileSystem['answer']> {
    if (this.#actor.hasSent(request)) return this.#actor.answer(request)
    const reply = this.#system.answer(request)
    if (reply instanceof Promise) this.#announcer?.own.observe(request, reply)
    return reply
  }
}
