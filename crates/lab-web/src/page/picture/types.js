// The picture's types. The server's are in picture/model.rs, trace.rs and plot.rs, and it omits null and false fields.

/**
 * @typedef {object} Picture
 * @property {string[]} layers
 * @property {string} manager
 * @property {{ answers?: true, managers: number, reachable: number }} [quorum]
 * @property {Node[]} nodes
 * @property {Service[]} services
 * @property {Network[]} networks
 * @property {Store[]} stores
 * @property {string[]} faults
 * @property {number} more
 * @property {string[]} riddles
 * @property {string} [error]
 */

/**
 * @typedef {object} Node
 * @property {string} name
 * @property {string} [id]
 * @property {"leader" | "manager" | "worker"} [role]
 * @property {"off" | "frozen" | "locked" | "down" | "unreachable" | "unknown" | "hidden"} [state]
 * @property {string} [availability]
 * @property {number} side
 * @property {string[]} labels
 */

/**
 * @typedef {object} Service
 * @property {string} name
 * @property {"replicated" | "global" | "job" | "container"} kind
 * @property {number} [desired]
 * @property {number} [actual]
 * @property {string} [version]
 * @property {string} [update]
 * @property {Port[]} ports
 * @property {string[]} networks
 * @property {Task[]} tasks
 * @property {number} more
 * @property {string} [riddle]
 */

/**
 * @typedef {object} Task
 * @property {string} id
 * @property {number} [slot]
 * @property {string} [node]
 * @property {string} state
 * @property {string} [reason]
 * @property {string} [version]
 * @property {true} [outdated]
 * @property {string} [container]
 */

/** @typedef {{ published: number, target?: number, protocol: string, nodes: string[] }} Port */
/** @typedef {{ name: string, internal?: true, encrypted?: true }} Network */
/** @typedef {{ node: string, users: string[] }} Holder */
/** @typedef {{ kind: "volume" | "secret" | "config", name: string, holders: Holder[] }} Store */
/** @typedef {{ port: number } | { from: string, to: string }} Route */

/**
 * @typedef {object} Trace
 * @property {number} number
 * @property {string} node
 * @property {Route} route
 * @property {string} [client]
 * @property {number} [status]
 * @property {string} [error]
 * @property {string} [task]
 * @property {Record<string, number>} tally
 */

/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} unit
 * @property {string} [riddle]
 * @property {string} [query]
 * @property {number} port
 * @property {string} [node]
 * @property {{ name: string, values: (number | null)[] }[]} series
 * @property {string} [error]
 */

/**
 * An object in the picture.
 * @typedef {object} Selection
 * @property {"node" | "service" | "container" | "task" | "network" | "plot" | Store["kind"]} kind
 * @property {string} name Its name, or a task's ID.
 * @property {string} [node] Narrows a service or a volume to one node.
 */

/**
 * @typedef {object} PictureUi
 * @property {Selection} [selected]
 * @property {string} [from] The service that sends requests, or "" for a client outside the swarm.
 * @property {string} [to] The label of the requests' destination.
 */

/**
 * @typedef {object} Props
 * @property {Picture} picture
 * @property {Record<string, any>} board
 * @property {PictureUi} ui
 * @property {string[]} watched What the text points at, such as `node worker2`.
 * @property {(patch: PictureUi) => void} setUi
 * @property {(message: any) => void} send
 * @property {(node: string, line: string) => void} offerCommand
 */

/**
 * What every part of the picture renders from. `token` is missing where ports can't be opened. `isDense` says that there
 * are too many nodes to draw each task.
 * @typedef {Props & { trace?: Trace, charts: Chart[], token?: string, isDense: boolean }} Context
 */

export {};
