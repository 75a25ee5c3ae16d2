//! Finds the images of data objects, whose names are `FAMILY.NUMBER 0x1e ID`.

use super::{Group, Kind, Scope, Search, Subject, TRIALS_AT_ONCE, failing, placed, quoted};
use futures_util::{StreamExt as _, stream};
use nacre_admin::osd_daemon::losses::Unreadable;
use nacre_client::image::{Image, ImageInfo, OpenOptions};
use nacre_client::{OpError, Pool};
use nacre_types::TAG_END;
use std::collections::{BTreeMap, BTreeSet};

/// The family, the object's number, and the ID of the image that has written it.
fn parse(name: &str) -> Option<(&str, u64, &str)> {
    let (tag, id) = name.split_once(TAG_END)?;
    let (family, digits) = tag.rsplit_once('.')?;
    Some((family, u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 16)?, id))
}

fn number_of(object: &Unreadable) -> u64 {
    parse(&object.name).map_or(0, |(_, number, _)| number)
}

/// By ID, each with whether it is in the trash.
async fn names(pool: &Pool) -> Result<BTreeMap<String, (String, bool)>, OpError> {
    let listed = pool.image_names().await?.into_iter().map(|(id, name)| (id, (name, false)));
    let trashed = pool.trash().await?.into_iter().map(|it| (it.id, (it.name, true)));
    Ok(listed.chain(trashed).collect())
}

async fn open(pool: &Pool, id: &str) -> Result<Image, OpError> {
    pool.open_image_by_id(id, OpenOptions { read_only: true, ..OpenOptions::default() }).await
}

async fn info(pool: &Pool, id: &str, name: &str) -> Result<ImageInfo, OpError> {
    if let Some(info) = pool.image_info(name).await.ok().filter(|info| info.id == id) {
        return Ok(info);
    }
    let image = open(pool, id).await?;
    let info = image.info();
    image.close().await?;
    Ok(info)
}

/// The objects of its snapshots and of its relatives that are part of an image's present content.
async fn inherited<'a>(group: &'a Group, info: &ImageInfo) -> Result<Vec<&'a Unreadable>, OpError> {
    let related = group.objects.iter().filter_map(|it| Some((it, parse(&it.name)?)));
    let (own, others): (Vec<_>, Vec<_>) = related
        .filter(|(_, (family, _, id))| {
            *id == info.id || info.parent.is_some() && *family == info.family
        })
        .partition(|(object, (_, _, id))| *id == info.id && !object.is_clone);

    // An object of its own has its exact ranges.
    let own = BTreeSet::from_iter(own.into_iter().map(|(object, _)| number_of(object)));
    let others = others.into_iter().map(|(object, _)| object);
    let others = Vec::from_iter(others.filter(|object| !own.contains(&number_of(object))));
    if others.is_empty() {
        return Ok(others);
    }

    let image = open(&group.pool, &info.id).await?;
    let read = async |object: &Unreadable, offset: u64| {
        let at = number_of(object).saturating_mul(info.object_bytes).saturating_add(offset);
        if at < info.size { image.read(at, 1).await.map(drop) } else { Ok(()) }
    };
    let failing = failing(others, read).await;
    image.close().await?;
    failing
}

/// What the examination of an image has shown.
enum State<'a> {
    /// Without its header, none of it can be read.
    Headless {
        may_return: bool,
    },
    Open {
        image: Box<ImageInfo>,
        inherited: Vec<&'a Unreadable>,
    },
}

impl Search<'_> {
    pub(super) async fn name_images(&mut self, group: &mut Group) {
        let path = group.path();
        if !self.has_down_pgs(&group.pool)
            && !group.objects.iter().any(|it| it.name.contains(TAG_END))
        {
            return;
        }
        let names = match names(&group.pool).await {
            Ok(names) => names,
            Err(error) => return self.unknown.push(format!("the images of {path}: {error}")),
        };

        let (this, lost) = (&*self, &*group);
        let examine =
            async |(id, (name, _)): (&String, &(String, bool))| this.examine(lost, id, name).await;
        let states: Vec<_> =
            stream::iter(&names).map(examine).buffered(TRIALS_AT_ONCE).collect().await;

        let mut named = BTreeSet::new();
        for ((id, (name, is_trashed)), state) in names.iter().zip(states) {
            match state {
                Ok(state) => {
                    self.note_image(lost, name, *is_trashed, state);
                    named.insert(id.as_str());
                }
                Err(error) => self.unknown.push(format!("the image {path}/{name}: {error}")),
            }
        }
        group.objects.retain(|it| parse(&it.name).is_none_or(|(_, _, id)| !named.contains(id)));
    }

    async fn examine<'a>(
        &self,
        group: &'a Group,
        id: &str,
        name: &str,
    ) -> Result<State<'a>, OpError> {
        let header = format!("header.{id}{TAG_END}{id}");
        let unfound = group.objects.iter().find(|it| it.name == header).map(|it| it.may_return);
        if let Some(may_return) =
            unfound.or(self.is_in_down_pg(&group.pool, &header).then_some(true))
        {
            return Ok(State::Headless { may_return });
        }

        let image = Box::new(info(&group.pool, id, name).await?);
        let inherited = match self.scope {
            Scope::Pg(_) => Vec::new(),
            _ => inherited(group, &image).await?,
        };
        Ok(State::Open { image, inherited })
    }

    fn note_image(&mut self, group: &Group, name: &str, is_trashed: bool, state: State<'_>) {
        let spec = format!("{}/{name}", group.path());
        let words = [format!("image:{spec}"), format!("{spec}-restored")].map(|it| quoted(&it));
        let restore = Some(format!("nacre restore REPO {} --to {}", words[0], words[1]));
        let label = if is_trashed { format!("{spec} (in the trash)") } else { spec };
        let subject = |is_earlier| {
            let (name, restore) = (label.clone(), restore.clone());
            Subject { kind: Kind::Image, name, path: None, is_earlier, ino: None, restore }
        };

        let (image, inherited) = match state {
            State::Headless { may_return } => return self.note(subject(false), [], may_return),
            State::Open { image, inherited } => (image, inherited),
        };

        let (id, bytes) = (&image.id, image.object_bytes);
        let own = group.objects.iter().filter(|it| parse(&it.name).is_some_and(|it| it.2 == id));
        let inherited = inherited.into_iter().map(|it| (it, false));
        for (object, is_earlier) in own.map(|it| (it, it.is_clone)).chain(inherited) {
            let ranges = placed(object, number_of(object), bytes);
            self.note(subject(is_earlier), ranges, object.may_return);
        }

        let has_down_pgs = self.has_down_pgs(&group.pool);
        for number in (0..image.objects).take_while(|_| has_down_pgs) {
            let name = format!("{}.{number:016x}{TAG_END}{id}", image.family);
            if self.is_in_down_pg(&group.pool, &name) {
                let range = (number * bytes, image.size.min((number + 1) * bytes));
                self.note(subject(false), [range], true);
            }
        }
    }
}
