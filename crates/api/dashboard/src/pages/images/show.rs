//! One image: its page, its archive and its removal.

use prism_api::{BuiltImageView, ImageView, Op, routes};
use prism_types::Noun;

use super::{LIST, image_url, source};
use crate::api::{PageRequest, all_items};
use crate::ui::{Action, Cell, Facts, Layout};
use crate::{PageContext, PageError, PageResult, format};

fn requested(cx: &PageContext) -> (&str, Option<&str>) {
    (cx.query("image").unwrap_or_default(), cx.query("built_in"))
}

/// Starts from the list, which viewers may read too. Asking for an absent image would contact its registry.
async fn find(cx: &PageContext) -> PageResult<(ImageView, Option<String>)> {
    let (name, namespace) = requested(cx);
    let is_meant = |it: &ImageView| {
        it.name == name && it.built.as_ref().map(|built| built.namespace.as_str()) == namespace
    };
    let all = all_items(cx, routes::ImageList).await?;
    let found = all.into_iter().find(is_meant);
    let mut image = found.ok_or_else(|| PageError::not_found("there is no such image"))?;
    if let Some(namespace) = namespace {
        let request = routes::BuiltImageGet.at(name).query("namespace", namespace);
        image.built = request.optional(cx).await?.or(image.built);
        image.used_by = image.built.as_ref().and_then(|it| it.used_by.clone());
        let reference = image.built.as_ref().map(|it| it.reference.clone());
        return Ok((image, reference));
    }
    let current = routes::ImageGet.at(name).optional(cx).await?;
    let (reference, used_by) = current.map(|it| (it.name, it.used_by)).unzip();
    image.used_by = used_by.flatten();
    Ok((image, reference))
}

fn other_names<'a>(image: &'a ImageView, built: &'a BuiltImageView) -> Vec<&'a String> {
    let names = built.names.iter().flatten();
    names.filter(|it| **it != image.name).collect()
}

fn facts(cx: &PageContext, image: &ImageView, reference: Option<String>) -> Facts {
    let mut facts = Facts::new()
        .text("Source", source(image))
        .text("Nodes", format::join(&image.nodes))
        .text("Used by", image.used_by.as_deref().unwrap_or_default());
    if let Some(built) = &image.built {
        facts = facts
            .text("Size", format::bytes(built.bytes))
            .cell("Built", Cell::time(cx, built.created))
            .text(
                "Base",
                if built.host_base {
                    "The node's /usr"
                } else {
                    ""
                },
            )
            .text("Other names", format::join(other_names(image, built)));
    }
    match reference {
        Some(reference) => facts.cell("Reference", Cell::code(reference)),
        None => facts,
    }
}

fn remove_action(cx: &PageContext, image: &ImageView) -> Action {
    let (name, url) = (&image.name, image_url(cx, "remove", image));
    let Some(built) = &image.built else {
        return Action::new(cx, Op::ImageRemove, "Remove", url)
            .when(image.used_by.is_none())
            .confirm(format!(
                "Remove {name} from all nodes? Work that names it must then pull it again."
            ));
    };
    let is_last = other_names(image, built).is_empty();
    let scope = cx.caller().resources.as_ref();
    Action::new(cx, Op::BuiltImageRemove, "Remove", url)
        .within(cx, built.namespace.as_str())
        .when(scope.is_none_or(|it| it.contains(&Noun::Images)))
        .when(!is_last || image.used_by.is_none())
        .confirm(match is_last {
            true => format!("Remove {name}? Only a new build can bring it back."),
            false => format!("Remove the name {name}? The image keeps its other names."),
        })
}

pub(super) async fn show(cx: PageContext) -> PageResult {
    let (image, reference) = find(&cx).await?;
    let mut layout = Layout::new(&image.name).action(remove_action(&cx, &image));
    if let Some(built) = &image.built {
        let namespace = built.namespace.as_str();
        if cx.can_in(Op::BuildList, namespace) {
            let query = [("namespace", namespace), ("name", image.name.as_str())];
            layout = layout.link("Builds", cx.url_with("/ui/builds", &query));
        }
        if cx.can_in(Op::BuiltImageExport, namespace) {
            layout = layout.link("Download", image_url(&cx, "archive", &image));
        }
    }
    layout.render(&cx, &facts(&cx, &image, reference))
}

pub(super) async fn download(cx: PageContext) -> PageResult {
    let (name, namespace) = requested(&cx);
    let request = routes::BuiltImageExport.at(name);
    let file = format!("{}.tar", name.replace(['/', ':'], "-"));
    let request = request.maybe("namespace", namespace);
    request.download(&cx, &file).await
}

pub(super) async fn remove(cx: PageContext) -> PageResult {
    let request = match requested(&cx) {
        (name, None) => routes::ImageRemove.at(name),
        (name, namespace) => routes::BuiltImageRemove
            .at(name)
            .maybe("namespace", namespace),
    };
    request.open(&cx).await?;
    cx.redirect(&cx.url(LIST))
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn an_image_in_use_can_lose_any_name_but_its_last() {
        for (names, offered) in [(&["web:1"][..], false), (&["web:1", "web:2"], true)] {
            let image = ImageView {
                name: "web:1".to_owned(),
                nodes: Vec::new(),
                used_by: Some("workload web".to_owned()),
                built: Some(BuiltImageView {
                    names: Some(names.iter().map(ToString::to_string).collect()),
                    ..BuiltImageView::sample()
                }),
            };
            let html = remove_action(&PageContext::for_test(LIST), &image).to_string();
            assert_eq!(html.contains("Remove"), offered, "{html}");
        }
    }
}
