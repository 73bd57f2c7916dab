/** Offers a reload in place of a blank page. Pages that load on demand fail if the node is offline, or was updated. */
import { Component, type ReactNode } from 'react'
import { Mark } from '../ui/mark'

export class CrashGuard extends Component<{ children: ReactNode }> {
  state = { hasFailed: false }

  static getDerivedStateFromError() {
    return { hasFailed: true }
  }

  render() {
    if (!this.state.hasFailed) return this.props.children
    return (
      <main className="center">
        <Mark state="away" />
        <h1>This page can’t be shown.</h1>
        <p>The drive may have been restarted or updated.</p>
        <button type="button" className="btn line" onClick={() => location.reload()}>
          Reload
        </button>
      </main>
    )
  }
}
