//! Lists the images that the nodes have pulled or loaded, and those that the cluster has built.

mod pull;
mod show;
mod slow_pulls;

use askama::Template;
use axum::routing::{get, post};
use axum::{Extension, Router};
use prism_api::{ImageView, Op, Page, PullView, routes};

use self::slow_pulls::{PullOutcome, SlowPulls};
use crate::api::PageRequest;
use crate::ui::{Cell, Column, Layout, Table};
use crate::{PageContext, PageResult, format};

const LIST: &str = "/ui/images";
/// More nodes than this are counted instead of named.
const NAMED_NODES: usize = 3;

pub(crate) fn routes() -> Router {
    Router::new()
        .route(LIST, get(list))
        .route("/ui/images/pull", get(pull::blank_form).post(pull::start))
        .route("/ui/images/details", get(show::show))
        .route("/ui/images/archive", get(show::download))
        .route("/ui/images/remove", post(show::remove))
        .layer(Extension(SlowPulls::default()))
}

#[derive(Template)]
#[template(path = "images/list.html")]
struct ImagesPage {
    /// The image and outcome of a pull that has outlasted its request.
    slow_pull: Option<(String, PullOutcome)>,
    pulls: Option<Table>,
    images: Table,
}

/// A name can contain slashes, which proxies may decode in a path, so it goes in the query.
fn image_url(cx: &PageContext, page: &str, image: &ImageView) -> String {
    let namespace = image.built.as_ref().map(|it| it.namespace.as_str());
    let mut query = vec![("image", image.name.as_str())];
    query.extend(namespace.map(|name| ("built_in", name)));
    cx.url_with(&format!("{LIST}/{page}"), &query)
}

async fn list(cx: PageContext, Extension(slow_pulls): Extension<SlowPulls>) -> PageResult {
    // Read before the lists, so that they include a pull that is reported as complete.
    let outcome = |name: &str| (name.to_owned(), slow_pulls.outcome(cx.caller().token, name));
    let slow_pull = cx.query("pulling").map(outcome);
    let pulls = routes::PullList.call(&cx).await?.items;
    let page = ImagesPage {
        slow_pull,
        pulls: (!pulls.is_empty()).then(|| pull_table(&cx, &pulls)),
        images: table(&cx, routes::ImageList.paged(&cx).call(&cx).await?),
    };
    let pull_url = cx.url("/ui/images/pull");
    let mut layout = Layout::new("Images").link_for(&cx, Op::ImagePull, "Pull an image", pull_url);
    // Each listing asks every node, so the page is live only for someone who awaits a pull.
    if matches!(page.slow_pull, Some((_, PullOutcome::Running))) {
        layout = layout.live("nodes");
    }
    layout.render(&cx, &page)
}

fn table(cx: &PageContext, page: Page<ImageView>) -> Table {
    let columns = vec![
        Column::wide("Name"),
        Column::text("Source").secondary(),
        Column::text("Nodes"),
        Column::number("Size").secondary(),
        Column::number("Built").secondary(),
    ];
    let mut table = Table::new(cx, "Images", columns)
        .empty("No images. Nodes pull an image when work first needs it.")
        .next(page.next);
    for image in &page.items {
        let built = image.built.as_ref();
        let namespace = built.map(|it| it.namespace.as_str());
        if namespace.zip(cx.namespace()).is_some_and(|(a, b)| a != b) {
            continue;
        }
        let cells = vec![
            Cell::link(&image.name, image_url(cx, "details", image)),
            Cell::text(source(image)),
            match image.nodes.len() {
                0 => Cell::empty(),
                1..=NAMED_NODES => Cell::text(format::join(&image.nodes)),
                count => Cell::text(format!("{} nodes", format::count(count as u64))),
            },
            Cell::optional(built.map(|it| format::bytes(it.bytes))),
            Cell::ago(cx, built.map(|it| it.created)),
        ];
        let key = format!("{}:{}", image.name, namespace.unwrap_or_default());
        table.row(key, cells);
    }
    table
}

fn source(image: &ImageView) -> String {
    match &image.built {
        Some(built) => format!("Built in {}", built.namespace),
        None => "Pulled or loaded".to_owned(),
    }
}

fn pull_table(cx: &PageContext, pulls: &[PullView]) -> Table {
    let columns = vec![
        Column::wide("Image"),
        Column::text("Node"),
        Column::text("Downloaded"),
    ];
    let mut table = Table::new(cx, "Pulls in progress", columns);
    for pull in pulls {
        let (done, total) = (format::bytes(pull.done), format::bytes(pull.total));
        let cells = vec![
            Cell::text(&pull.name),
            Cell::text(&pull.node),
            Cell::meter(pull.done, pull.total, format!("{done} of {total}")),
        ];
        table.row(format!("{}.{}", pull.node, pull.name), cells);
    }
    table
}
